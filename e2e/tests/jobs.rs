//! The scheduler: its jobs survive damage, rollouts and restores.

pub mod compat_backup;
pub mod compat_robustness;
pub mod compat_scheduler;
pub mod compat_scheduler_damage;
pub mod compat_scheduler_processes;
pub mod compat_scheduler_rollouts;
pub mod compat_storm;
