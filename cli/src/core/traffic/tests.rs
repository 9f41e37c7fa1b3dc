//! Tests of reading the sidecars' metrics. The names and labels of the metrics are those of daprd 1.16 to 1.18.

use super::*;
use crate::core::facts::metrics::Metrics;
use crate::core::output::view::{Colours, text};
use crate::core::sample;

const CALLS: &str = "dapr_runtime_service_invocation";

/// The table for two seconds between the pages of a sidecar of `cart`.
fn between(before: &str, after: &str) -> String {
    let [before, after] = [before, after].map(|page| Scrape::read(&Metrics(page.into())));
    let mut pod = sample::read_pod(&sample::pod("cart-0", "cart"));
    pod.container.as_mut().unwrap().memory_limit = Some("128Mi".into());
    let traffic = Traffic::new(&[Interval { pod: &pod, seconds: 2.0, counted: Ok(after.since(&before)) }]);
    text(&traffic.view(), Colours::Off).split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}

fn calls(sent: u8, answers: &[(u16, u8)]) -> String {
    let answer = |(status, count): &(u16, u8)| {
        format!("{CALLS}_res_recv_total{{src_app_id=\"bank\",status=\"{status}\"}} {count}\n")
    };
    format!("{CALLS}_req_sent_total{{dst_app_id=\"bank\"}} {sent}\n") + &answers.iter().map(answer).collect::<String>()
}

#[test]
fn calls_without_an_answer_are_errors_only_if_the_app_has_got_errors() {
    let (before, after) = (calls(10, &[(200, 10)]), calls(20, &[(200, 14), (404, 1), (0, 1), (503, 1), (14, 1)]));
    assert!(between(&before, &after).contains("calls bank - 5.0 20.0%"));
    let page = between(
        &before,
        &(after + "dapr_http_server_request_count{path=\"/v1.0/invoke/bank.shop/method/a\",status=\"500\"} 4\n"),
    );
    assert!(page.contains("shop cart calls bank - 5.0 40.0% - - -\n"), "{page}");
    assert!(page.contains("shop cart 0.0 - - 5.0 40.0% -\n"), "{page}");
    let late = between(&calls(10, &[(200, 5)]), &calls(12, &[(200, 12)]));
    assert!(late.contains("calls bank - 1.0 0.0%"), "{late}");
}

#[test]
fn a_status_that_neither_http_nor_grpc_defines_is_an_error() {
    let call =
        |status| format!("{CALLS}_res_recv_total{{src_app_id=\"bank\",status=\"{status}\"}} 2\n") + &calls(2, &[]);
    let served = |status| format!("{CALLS}_res_sent_total{{dst_app_id=\"bank\",status=\"{status}\"}} 2\n");
    let request = |status| {
        let method = "grpc_server_method=\"/dapr.proto.runtime.v1.Dapr/InvokeActor\"";
        format!("dapr_grpc_io_server_completed_rpcs{{{method},grpc_server_status=\"{status}\"}} 2\n")
    };
    let errors = |page: String| Scrape::read(&Metrics(page)).flows().values().any(|counts| counts.errors > 0.0);
    for status in ["invalid", "", "-1", "17", "600", "70000", "5xx"] {
        assert!(errors(call(status)) && errors(served(status)), "{status}");
    }
    for status in ["0", "5", "16", "204", "404", "2xx", "4xx"] {
        assert!(!errors(call(status)) && !errors(served(status)), "{status}");
    }
    assert_eq!(["Code(99)", "NotFound", "OK"].map(|status| errors(request(status))), [true, false, false]);
}

#[test]
fn a_sidecar_that_has_started_again_counts_from_zero() {
    let page = between(&calls(100, &[(200, 100)]), &calls(4, &[(200, 4)]));
    assert!(page.contains("calls bank - 2.0 0.0%"), "{page}");
}

#[test]
fn latencies_are_those_of_the_interval_and_a_retried_message_counts_once() {
    let page = |fast: u8, all: u8| {
        let (name, labels) = ("dapr_component_pubsub_ingress", "component=\"events\",status=\"retry\",topic=\"paid\"");
        let bucket = |(bound, count)| format!("{name}_latencies_bucket{{{labels},le=\"{bound}\"}} {count}\n");
        format!("{name}_count{{{labels}}} {}\n{name}_latencies_count{{{labels}}} {all}\n", 2 * all)
            + &[("10", fast), ("110", all), ("+Inf", all)].map(bucket).concat()
    };
    let page = between(&page(100, 100), &page(100, 110));
    assert!(page.contains("consumes events paid 5.0 100.0% 60ms 105ms 109ms\n"), "{page}");
}

#[test]
fn open_breakers_memory_and_a_page_that_grows_with_paths_are_named() {
    let paths = |number| -> String {
        (0..number)
            .map(|at| format!("dapr_http_server_request_count{{path=\"/orders/{at}\"}} 1\n"))
            .collect::<Vec<_>>()
            .concat()
    };
    let rest = "process_resident_memory_bytes 6.7108864e+07\n\
                dapr_resiliency_cb_state{status=\"open\",target=\"app_bank\"} 1\n\
                dapr_resiliency_cb_state{status=\"open\",target=\"app_mail\"} 0\n";
    let page = between("", &(paths(PATHS) + rest));
    assert!(
        page.contains("cart-0 64.0 MiB 128.0 MiB app bank\n") && page.contains("increasedCardinality: false"),
        "{page}"
    );
    assert!(!between("", &paths(PATHS - 1)).contains("increasedCardinality"));
}

#[test]
fn the_password_in_a_called_url_is_not_shown() {
    for password in ["Zq1", "Zq1#Zq2", "Zq1/Zq2", "Zq1?Zq2", "Zq1@Zq2"] {
        let url = format!("https://shop:{password}@bank");
        let page = calls(2, &[(500, 2)]).replace("bank", &url);
        let api =
            format!("dapr_http_server_request_count{{path=\"/v1.0/invoke/{url}/method/pay\",status=\"500\"}} 2\n");
        for table in [between("", &page), between("", &api)] {
            assert!(table.contains("shop:***") && !table.contains("Zq"), "{table}");
        }
    }
}

#[test]
fn a_building_block_without_a_name_here_is_counted_once() {
    let call = |method: &str| {
        let labels =
            format!("grpc_server_method=\"/dapr.proto.runtime.v1.Dapr/{method}\",grpc_server_status=\"Internal\"");
        format!("dapr_grpc_io_server_completed_rpcs{{{labels}}} 4\n")
    };
    let search = ["count", "latencies_count"]
        .map(|end| format!("dapr_component_search_{end}{{component=\"books\",success=\"false\"}} 4\n"));
    let page = between("", &(call("SearchAlpha1") + &search.concat()));
    assert!(
        page.contains("other building blocks books - 2.0 100.0%") && page.matches("other building").count() == 1,
        "{page}"
    );
    assert!(between("", &call("GetBinaryFileAlpha1")).contains("other building blocks - - 2.0 100.0%"));
    assert!(between("", &call("GetMetadata")).contains("No requests"));
}
