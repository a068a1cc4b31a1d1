//! Makes jemalloc the global allocator of a program that contains `use ipam_jemalloc as _;`.
//!
//! Paginated lists leave holes between the objects that are kept, and the allocator of glibc keeps
//! those holes resident. Large dumps are decoded on several threads, and freed on another one.
//!
//! The settings are in the source, because `cargo install --git` reads no `.cargo/config.toml`. The
//! page size needs no setting: for Linux on arm64, jemalloc chooses 64 KiB, which runs on all kernels.

#![cfg(unix)]

use std::ffi::{CStr, c_char};
use std::sync::atomic::AtomicPtr;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// The few threads need only two arenas, and unused memory returns to the system after one second.
/// With the defaults, several arenas per CPU and ten seconds, more memory would stay resident.
const SETTINGS: &CStr = c"narenas:2,dirty_decay_ms:1000,muzzy_decay_ms:0";

/// Replaces jemalloc's weak symbol `const char *malloc_conf`, which it reads before `main` starts.
#[expect(unsafe_code, reason = "the symbol has the type that jemalloc declares")]
#[unsafe(export_name = "_rjem_malloc_conf")]
#[used]
static MALLOC_CONF: AtomicPtr<c_char> = AtomicPtr::new(SETTINGS.as_ptr().cast_mut());
