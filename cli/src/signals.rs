//! Lets `release` stop in good order on SIGINT and SIGTERM.
//!
//! The handlers are installed just before the first write, so an earlier signal ends the program as
//! usual. The first signal after that only cancels the store. The program records and prints what it
//! has done, and then dies by that signal, because a shell ends its loop only then. A second signal
//! ends it at once. SIGHUP has no handler, which would defeat `nohup`.

use std::io;
use std::process;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Once};

use ipam_inspect::cancellation::{CancellableStore, Canceller, Phase};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use signal_hook::low_level::emulate_default_handler;

use crate::output::note;

/// The number of the signal that was caught, or 0.
static CAUGHT: LazyLock<Arc<AtomicUsize>> = LazyLock::new(Arc::default);

/// Cancels a store when a signal was caught.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Signals;

impl Canceller for Signals {
    fn phase(&self) -> Phase {
        if is_interrupted() {
            Phase::Finishing
        } else {
            Phase::Running
        }
    }

    fn before_write(&self) {
        static INSTALL: Once = Once::new();
        INSTALL.call_once(|| {
            if let Err(e) = install_handlers() {
                note(format_args!(
                    "note: an interruption will end the release without a record ({e})"
                ));
            }
        });
    }
}

fn install_handlers() -> io::Result<()> {
    // It starts as true, so that no signal is swallowed between two registrations.
    let is_fatal = Arc::new(AtomicBool::new(true));
    for signal in [SIGINT, SIGTERM] {
        // The actions run in this order.
        flag::register_conditional_default(signal, is_fatal.clone())?;
        flag::register_usize(signal, CAUGHT.clone(), signal as usize)?;
        flag::register(signal, is_fatal.clone())?;
    }
    is_fatal.store(false, Ordering::SeqCst);
    Ok(())
}

/// Returns a store for one call of the library, which begins no write of a block after a signal.
pub(crate) fn interruptible<S>(store: S) -> CancellableStore<S, Signals> {
    CancellableStore::new(store, Signals)
}

/// Returns whether a signal was caught, and says so the first time.
pub(crate) fn is_interrupted() -> bool {
    static NOTE: Once = Once::new();
    let is_caught = CAUGHT.load(Ordering::SeqCst) != 0;
    if is_caught {
        NOTE.call_once(|| {
            note("note: finishing the writes that have begun. Interrupt again to stop at once");
        });
    }
    is_caught
}

/// Ends the process by the signal that was caught, if there is one.
pub(crate) fn die_if_interrupted() {
    if let signal @ 1.. = CAUGHT.load(Ordering::SeqCst) {
        // The first process of a container cannot send itself a fatal signal.
        if process::id() == 1 {
            process::exit(128 + signal as i32);
        }
        // This fails only for an unknown signal, and then the exit status remains.
        drop(emulate_default_handler(signal as i32));
    }
}
