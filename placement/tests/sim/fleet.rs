//! The size of the simulated cluster and the addresses of its replicas, as its operator wants them. Each replica knows
//! the state at its start.

use raft::Members;

/// Largest size of the cluster.
pub const MAX_REPLICAS: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fleet {
    pub size: usize,
    /// Ports of the replicas. A replica that moves gets another port.
    ports: [u32; MAX_REPLICAS],
}

impl Fleet {
    pub fn of(size: usize) -> Self {
        Self { size, ports: [1; MAX_REPLICAS] }
    }

    pub fn move_away(&mut self, index: usize) {
        self.ports[index] += 1;
    }

    pub fn address(&self, index: usize) -> String {
        format!("{}:{}", id(index), self.ports[index])
    }

    /// Value of `--initial-cluster`.
    pub fn members(&self) -> Members {
        (0..self.size).map(|index| (id(index), self.address(index))).collect()
    }
}

pub fn id(index: usize) -> String {
    format!("replica-{index}")
}

/// Index of the replica that has or had this address.
pub fn index(address: &str) -> usize {
    let name = address.split(':').next();
    (0..MAX_REPLICAS).find(|index| name == Some(&id(*index))).expect("a replica's address")
}
