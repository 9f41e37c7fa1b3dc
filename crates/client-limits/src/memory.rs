//! Reads the container's memory limit, from which a server can derive its limits for clients.

use std::fs;

/// Memory limit of the container in bytes, from cgroup v2 or v1. `None` if neither file holds a number, as with no
/// limit under v2. Under v1, no limit shows as a huge number.
pub fn memory_limit() -> Option<u64> {
    let files = ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"];
    files.into_iter().find_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok())
}
