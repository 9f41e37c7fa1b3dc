//! The memory of the container, from which a server can derive its limits.

use std::fs;

/// Memory limit of the container in bytes, for both versions of control groups. `None` if there is none.
pub fn memory_limit() -> Option<u64> {
    let files = ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"];
    files.into_iter().find_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok())
}
