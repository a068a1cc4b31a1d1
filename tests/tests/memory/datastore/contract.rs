//! The contract of every store, for the one in memory.

use ipam_tests::contract::{InMemory, contract};

#[tokio::test]
async fn the_in_memory_store_fulfils_the_contract() {
    contract(&InMemory::default()).await;
}
