//! Tests of the adoption on a cluster in memory.
