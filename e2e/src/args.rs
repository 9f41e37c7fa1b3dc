//! The command line of the program `e2e`.

use bench::Bench;
use clap::{Parser, Subcommand};

use crate::suite;

/// Run a local Kubernetes cluster with this control plane, real sidecars and real backends.
#[derive(Debug, Parser)]
#[command(name = "e2e", version, about, long_about = LONG)]
pub struct Arguments {
    #[command(subcommand)]
    pub command: Command,
}

const LONG: &str = "Run a local Kubernetes cluster with this control plane, real sidecars and real backends.\n\n\
With Docker or Podman, the cluster is three nodes of kind. As root on Debian, Podman is installed if both are missing. \
Otherwise only the API server and the services run, as plain processes.\n\n\
Published images are pulled if their registry, or the one in DAPRCP_MIRROR, answers. Otherwise, or with \
DAPRCP_PULL=never, they are assembled from prebuilt programs.\n\n\
Built programs are cached in ${XDG_CACHE_HOME:-$HOME/.cache}/dapr-control-plane, or in the folder DAPRCP_CACHE. The \
files of the running cluster are in /var/lib/dapr-control-plane, without root in \
${XDG_STATE_HOME:-$HOME/.local/state}/dapr-control-plane, or in the folder DAPRCP_STATE.\n\n\
The variable DAPRCP_SCHEDULER chooses the scheduler, `rust` or `upstream`, instead of the chart's default.";

#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(flatten)]
    Cluster(quickstart::commands::Command),
    /// Like `up`, then run the end-to-end tests.
    Test(suite::Options),
    /// Run the unit tests of all crates. Needs no cluster.
    Unit,
    /// Measure the services beside those of upstream. Needs no cluster, but a release build: `make bench`.
    Bench(Bench),
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;
    use quickstart::commands::Command::Kubectl;

    use super::*;

    #[test]
    fn the_command_line_is_valid() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn upstreams_control_plane_needs_its_own_chart() {
        let up = |more: &[&str]| Arguments::try_parse_from([&["e2e", "up"][..], more].concat()).is_ok();
        assert!(up(&[]) && up(&["--control-plane", "ours"]));
        for upstream in ["upstream", "upstream-1.18", "upstream-1.17"] {
            assert!(!up(&["--control-plane", upstream]));
            assert!(up(&["--control-plane", upstream, "--chart", "dapr"]));
        }
    }

    #[test]
    fn kubectl_takes_its_own_flags() {
        let parsed = Arguments::try_parse_from(["e2e", "kubectl", "--", "get", "pods", "-A"]).unwrap();
        assert!(
            matches!(parsed.command, Command::Cluster(Kubectl { arguments }) if arguments == ["get", "pods", "-A"])
        );
    }
}
