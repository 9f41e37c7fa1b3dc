//! The program `e2e` and the tests on a cluster.
//!
//! | purpose | module | contents |
//! |---|---|---|
//! | commands | `args`, `suite` | the command line; `e2e test` |
//! | helpers for tests | `trial` | a namespace with small applications for a single test |
//! | | `traffic` | a load during faults, and the bounds by which it is judged |
//! | | `compat` | older sidecars and changes of the control plane |
//! | | `connections` | connections of a pod, to compare them with NetworkPolicies |
//!
//! The tests are in `e2e/tests`. `programs` builds what they run, `cluster` starts the cluster, `quickstart` has the
//! applications of most tests, and `bench` has the benchmarks.

#![allow(missing_docs, reason = "only the tests and the program of the package `e2e` use this library")]

pub mod args;
pub mod compat;
pub mod connections;
pub mod suite;
pub mod traffic;
pub mod trial;
