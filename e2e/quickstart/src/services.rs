//! Prints the pods of the control plane.

use cluster::control_plane::{Memory, ServicePod};

use crate::table::print_columns;

pub fn print(pods: &[ServicePod]) -> String {
    let lines: Vec<Vec<String>> = pods
        .iter()
        .map(|pod| {
            let (rss, anon) = match pod.memory {
                Some(Memory { rss_kib, anon_kib }) => (mebibytes(rss_kib), mebibytes(anon_kib)),
                None => ("not reachable".into(), "not reachable".into()),
            };
            let ready = if pod.ready { "yes" } else { "NO" };
            let restarts = pod.restarts.to_string();
            let service = pod.service.name;
            vec![
                if pod.ours { service.to_owned() } else { format!("{service} (upstream)") },
                pod.name.clone(),
                pod.node.clone(),
                pod.version.clone(),
                age(pod.age),
                ready.into(),
                restarts,
                rss,
                anon,
            ]
        })
        .collect();
    print_columns(&["SERVICE", "POD", "NODE", "VERSION", "AGE", "READY", "RESTARTS", "VmRSS", "RssAnon"], &lines)
}

fn mebibytes(kibibytes: u64) -> String {
    format!("{}.{} MiB", kibibytes / 1024, kibibytes % 1024 * 10 / 1024)
}

fn age(seconds: i64) -> String {
    match seconds {
        ..120 => format!("{seconds}s"),
        120..7200 => format!("{}m", seconds / 60),
        _ => format!("{}h", seconds / 3600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_and_sizes_are_short() {
        assert_eq!((age(90), age(600), age(7300)), ("90s".into(), "10m".into(), "2h".into()));
        assert_eq!(mebibytes(11_776), "11.5 MiB");
    }
}
