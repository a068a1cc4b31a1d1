//! How the program reaches a cluster, and what it reads there.

mod clients;
mod filtered_lists;
mod kubeconfigs;
mod narrow;
mod permissions;
mod slow_link;
