//! Starts a local Kubernetes cluster with the control plane, and gives access to it.
//!
//! | purpose | module | contents |
//! |---|---|---|
//! | start | `up`, `options`, `mode` | starts, updates and removes the cluster |
//! | | `lock`, `state` | one command at a time; the files of the cluster |
//! | | `stuck` | ends a wait for pods that will never be ready |
//! | with pods | `kind`, `nodes` | creates the nodes with their add-ons and backends; commands and failures in them |
//! | without pods | `api_server`, `standalone` | an API server as a plain process; daprd without Kubernetes |
//! | | `processes`, `process` | long-running programs; identity and signals of a process |
//! | control plane | `control_plane` | its chart, its images and its status |
//! | access | [`Cluster`], `access` | `kubectl`, Helm, containers; Kubernetes objects and ports of pods |
//! | | `manifests`, `pods` | applies objects; status of pods |
//! | | `http`, `scrape`, [`wait_for`], [`wait_until`] | requests, metrics, conditions |
//! | for tests | `evidence` | saves logs and Events |
//! | removal | `reset`, `cleanup` | removes what tests have left; stops everything |
//!
//! Tests start with [`Cluster::current`].

#![allow(missing_docs, reason = "only the tests and the program of the package `e2e` use this library")]

pub mod access;
pub mod api_server;
pub mod cleanup;
pub mod control_plane;
pub mod evidence;
pub mod http;
pub mod kind;
pub mod lock;
pub mod manifests;
pub mod mode;
pub mod nodes;
pub mod options;
pub mod pods;
pub mod process;
pub mod processes;
pub mod reset;
mod running;
pub mod scrape;
pub mod standalone;
pub mod state;
pub mod stuck;
pub mod up;
mod wait;

pub use running::Cluster;
pub use wait::{all_at_once, wait_for, wait_for_slowly, wait_until};
