//! Size limits of one host, one app and one namespace. A stream that exceeds a limit is refused; other streams are not
//! affected.
//!
//! The table of a namespace's actor hosts is limited because sidecars accept messages of up to 4 MiB: a larger table
//! would end every stream of that namespace.

/// Maximum number of actor types of one host. daprd adds four for workflows to those of its application.
pub const MAX_TYPES: usize = 1000;
/// Maximum length of an actor type, host name, app id or namespace, in bytes.
pub const LONGEST_NAME: usize = 256;
/// Maximum total length of all actor types of one host, in bytes.
pub const MAX_TYPE_BYTES: usize = 64 << 10;
/// Maximum number of streams with the same host name. Only test clients can reach it, because a real sidecar's new
/// stream replaces its old one.
pub(in crate::core) const STREAMS_OF_HOST: usize = 1000;

/// A size limit was exceeded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}: found {found}, at most {allowed} are allowed")]
pub struct Excess {
    pub what: &'static str,
    pub found: usize,
    pub allowed: usize,
}

impl Excess {
    pub fn check(what: &'static str, found: usize, allowed: usize) -> Result<(), Self> {
        if found > allowed { Err(Self { what, found, allowed }) } else { Ok(()) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// Maximum number of streams in one namespace.
    pub streams: usize,
    /// Maximum number of streams of one app id in a namespace.
    pub streams_of_app: usize,
    /// Maximum size of a namespace's encoded table in bytes, estimated as if no two hosts had an actor type in common.
    /// One app may use at most three quarters of it.
    pub table_bytes: usize,
    /// Maximum total size of the tables of all namespaces, in bytes. Each namespace may use at most two thirds of what
    /// the others leave free.
    pub all_table_bytes: usize,
    /// Approximate maximum bytes of changed hosts in one Raft record. A single host that is larger gets a record of its
    /// own.
    pub record_bytes: usize,
}

/// Default of `Bounds::all_table_bytes`. Memory use can be higher: a joining replica has all tables in memory twice
/// while it reads them. And after a change of leaders, hosts that have not reconnected yet do not count against this
/// limit, so the tables may temporarily be twice as large.
const ALL_TABLE_BYTES: usize = 96 << 20;

impl Default for Bounds {
    fn default() -> Self {
        Self {
            streams: 20_000,
            streams_of_app: 10_000,
            table_bytes: (4 << 20) - 1024,
            all_table_bytes: ALL_TABLE_BYTES,
            record_bytes: 64 << 10,
        }
    }
}

impl Bounds {
    /// The limits of one namespace, given that the tables of all other namespaces total `others` bytes.
    pub(in crate::core) fn beside(self, others: usize) -> Self {
        let left = self.all_table_bytes.saturating_sub(others) / 3 * 2;
        Self { table_bytes: self.table_bytes.min(left), ..self }
    }
}
