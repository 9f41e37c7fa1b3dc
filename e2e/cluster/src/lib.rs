//! Starts a local Kubernetes cluster with the control plane, and gives access to it.
//!
//! | purpose | module | contents |
//! |---|---|---|
//! | start | `up`, `options`, `mode` | starts, updates and removes the cluster |
//! | | `lock`, `state` | one command at a time; the files of the cluster |
//! | | `stuck` | ends a wait for pods that will never be ready |
//! | kind | `kind`, `nodes`, `engine` | creates the nodes; commands and failures in them; Docker or Podman |
//! | | `loaded_images` | adds images to the nodes |
//! | | `addons`, `backends`, `credentials` | DNS and storage; Valkey, Kafka, OpenBao and MinIO; their passwords |
//! | | `cilium` | installs Cilium, confined to the nodes |
//! | | `netns`, `kernel` | the network of Podman; the settings that nodes change |
//! | without pods | `without_node`, `api_server`, `pki` | an API server as a plain process, and its certificates |
//! | | `temporary`, `standalone` | an API server for one test or benchmark; daprd without Kubernetes |
//! | | `processes`, `process` | long-running programs; identity and signals of a process |
//! | control plane | `installation`, `helm`, `control_plane_images` | installs it; the chart; its images |
//! | | `control_plane_processes` | its services as plain processes, if there are no pods |
//! | access | [`Cluster`], `access` | `kubectl`, Helm, containers; Kubernetes objects and ports of pods |
//! | | `manifests`, `pods`, `control_plane` | applies objects; status of pods and of the services |
//! | | `http`, `scrape`, [`wait_for`], [`wait_until`] | requests, metrics, conditions |
//! | for tests | `network_policies`, `evidence`, `pause` | enforces policies; saves logs and Events; pauses the nodes |
//! | removal | `reset`, `cleanup` | removes what tests have left; stops everything |
//!
//! Tests start with [`Cluster::current`].

#![allow(missing_docs, reason = "only the tests and the program of the package `e2e` use this library")]

pub mod access;
pub mod addons;
pub mod api_server;
pub mod backends;
pub mod cilium;
pub mod cleanup;
pub mod control_plane;
pub mod control_plane_images;
pub mod control_plane_processes;
pub mod credentials;
pub mod engine;
pub mod evidence;
pub mod helm;
pub mod http;
pub mod installation;
pub mod kernel;
pub mod kind;
pub mod loaded_images;
pub mod lock;
pub mod manifests;
pub mod mode;
pub mod netns;
pub mod network_policies;
pub mod nodes;
pub mod options;
pub mod pause;
pub mod pki;
pub mod pods;
pub mod process;
pub mod processes;
pub mod reset;
mod running;
pub mod scrape;
pub mod standalone;
pub mod state;
pub mod stuck;
pub mod temporary;
pub mod up;
mod wait;
pub mod without_node;

pub use running::Cluster;
pub use wait::{all_at_once, wait_for, wait_for_slowly, wait_until};
