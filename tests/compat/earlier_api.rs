//! Checks that only earlier releases have. A test writes this with BLESS=1.

macro_rules! released { () => {

    fn any<T>() -> T { unreachable!() }
    fn is_send(_: impl Send) {}
    fn is_sync(_: impl Sync) {}
    fn is_unpin(_: impl Unpin) {}
    struct Returns<T>(T);
    fn call0<R>(arguments: (), function: impl FnOnce() -> R) -> Returns<R> { Returns(function()) }
    fn call1<A0, R>(arguments: (A0,), function: impl FnOnce(A0) -> R) -> Returns<R> { Returns(function(arguments.0)) }
    fn call2<A0, A1, R>(arguments: (A0, A1), function: impl FnOnce(A0, A1) -> R) -> Returns<R> { Returns(function(arguments.0, arguments.1)) }
    fn call3<A0, A1, A2, R>(arguments: (A0, A1, A2), function: impl FnOnce(A0, A1, A2) -> R) -> Returns<R> { Returns(function(arguments.0, arguments.1, arguments.2)) }
    fn call4<A0, A1, A2, A3, R>(arguments: (A0, A1, A2, A3), function: impl FnOnce(A0, A1, A2, A3) -> R) -> Returns<R> { Returns(function(arguments.0, arguments.1, arguments.2, arguments.3)) }
    fn call5<A0, A1, A2, A3, A4, R>(arguments: (A0, A1, A2, A3, A4), function: impl FnOnce(A0, A1, A2, A3, A4) -> R) -> Returns<R> { Returns(function(arguments.0, arguments.1, arguments.2, arguments.3, arguments.4)) }
    fn call6<A0, A1, A2, A3, A4, A5, R>(arguments: (A0, A1, A2, A3, A4, A5), function: impl FnOnce(A0, A1, A2, A3, A4, A5) -> R) -> Returns<R> { Returns(function(arguments.0, arguments.1, arguments.2, arguments.3, arguments.4, arguments.5)) }
    fn call7<A0, A1, A2, A3, A4, A5, A6, R>(arguments: (A0, A1, A2, A3, A4, A5, A6), function: impl FnOnce(A0, A1, A2, A3, A4, A5, A6) -> R) -> Returns<R> { Returns(function(arguments.0, arguments.1, arguments.2, arguments.3, arguments.4, arguments.5, arguments.6)) }
    fn call8<A0, A1, A2, A3, A4, A5, A6, A7, R>(arguments: (A0, A1, A2, A3, A4, A5, A6, A7), function: impl FnOnce(A0, A1, A2, A3, A4, A5, A6, A7) -> R) -> Returns<R> { Returns(function(arguments.0, arguments.1, arguments.2, arguments.3, arguments.4, arguments.5, arguments.6, arguments.7)) }
    fn call9<A0, A1, A2, A3, A4, A5, A6, A7, A8, R>(arguments: (A0, A1, A2, A3, A4, A5, A6, A7, A8), function: impl FnOnce(A0, A1, A2, A3, A4, A5, A6, A7, A8) -> R) -> Returns<R> { Returns(function(arguments.0, arguments.1, arguments.2, arguments.3, arguments.4, arguments.5, arguments.6, arguments.7, arguments.8)) }
    fn call10<A0, A1, A2, A3, A4, A5, A6, A7, A8, A9, R>(arguments: (A0, A1, A2, A3, A4, A5, A6, A7, A8, A9), function: impl FnOnce(A0, A1, A2, A3, A4, A5, A6, A7, A8, A9) -> R) -> Returns<R> { Returns(function(arguments.0, arguments.1, arguments.2, arguments.3, arguments.4, arguments.5, arguments.6, arguments.7, arguments.8, arguments.9)) }
    fn call11<A0, A1, A2, A3, A4, A5, A6, A7, A8, A9, A10, R>(arguments: (A0, A1, A2, A3, A4, A5, A6, A7, A8, A9, A10), function: impl FnOnce(A0, A1, A2, A3, A4, A5, A6, A7, A8, A9, A10) -> R) -> Returns<R> { Returns(function(arguments.0, arguments.1, arguments.2, arguments.3, arguments.4, arguments.5, arguments.6, arguments.7, arguments.8, arguments.9, arguments.10)) }
    fn call12<A0, A1, A2, A3, A4, A5, A6, A7, A8, A9, A10, A11, R>(arguments: (A0, A1, A2, A3, A4, A5, A6, A7, A8, A9, A10, A11), function: impl FnOnce(A0, A1, A2, A3, A4, A5, A6, A7, A8, A9, A10, A11) -> R) -> Returns<R> { Returns(function(arguments.0, arguments.1, arguments.2, arguments.3, arguments.4, arguments.5, arguments.6, arguments.7, arguments.8, arguments.9, arguments.10, arguments.11)) }

    /* ipam_datastore::KubeStore: Table */ const _: () = { trait Check: ipam::Table<ipam::model::NodeKind> {} impl Check for ipam_datastore::KubeStore {} };
    /* ipam_datastore::KubeStore: Table */ const _: () = { trait Check<K>: ipam::Table<K> where K: ipam_datastore::wire::Wire {} impl<K> Check<K> for ipam_datastore::KubeStore where K: ipam_datastore::wire::Wire {} };
    /* ipam_datastore::dump::DumpRows: Table */ const _: () = { trait Check: ipam::Table<ipam::model::NodeKind> {} impl Check for ipam_datastore::dump::DumpRows {} };
    /* ipam_datastore::dump::DumpRows: Table */ const _: () = { trait Check<K>: ipam::Table<K> where K: ipam_datastore::wire::Wire + ipam::mem::StoredKind {} impl<K> Check<K> for ipam_datastore::dump::DumpRows where K: ipam_datastore::wire::Wire + ipam::mem::StoredKind {} };
}}

released!(); // A released API has changed. Restore it in the `compat` module of its crate.
