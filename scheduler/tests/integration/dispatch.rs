//! Jobs from their request to their last delivery: behaviours that sidecars rely on, one test for each, and a
//! simulation of a cluster.

mod delivery;
mod failures;
mod hostile;
mod leaders;
mod limits;
mod model;
mod simulation;
mod store;
mod ticks;
mod tracker;
mod windows;
