//! The limit of `dapr.io/actors-disseminate-timeout`.

use serde_json::json;

use crate::support::{answered, chart_env, config, dapr_pod, patched};

#[test]
fn a_lease_that_would_outlast_its_hold_is_shortened_with_a_warning() {
    for (flags, asked, given) in [
        (&[][..], "30s", "30s"),
        (&[], "1m", "30s"),
        (&["--max-lease-duration=90s"], "1m", "1m"),
        (&["--max-lease-duration=0s"], "1h", "1h"),
    ] {
        let annotations = json!({"dapr.io/actors-disseminate-timeout": asked});
        let pod = dapr_pod(&annotations, &json!({"containers": [{"name": "app"}]}));
        let answer = answered(&config(&chart_env(), flags).unwrap(), &pod, &[]);
        let arguments = patched(&pod, &answer)["spec"]["containers"][1]["args"].to_string();
        assert!(arguments.contains(&format!(r#""--actors-disseminate-timeout","{given}""#)), "{arguments}");
        let warning = "is longer than global.actors.maxLeaseDuration: it is read as 30s";
        assert_eq!(format!("{answer:?}").contains(warning), asked != given, "{answer:?}");
    }
}
