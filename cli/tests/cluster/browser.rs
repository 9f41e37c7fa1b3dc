//! The pages of `ui` in Chromium.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Stdio};

use serde_json::json;

use crate::api_server::{ApiServer, World};
use crate::chromium::{Chromium, REBOUND};
use crate::{apps, assert_has, shop};

/// The brightness of the background from 0 to 1, and the lowest contrast of a text to it, as WCAG defines both.
const COLOURS: &str = r"{
    const linear = part => part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4;
    const light = colour => colour.match(/[\d.]+/g).slice(0, 3)
        .reduce((sum, part, at) => sum + linear(part / 255) * [0.2126, 0.7152, 0.0722][at], 0);
    const ground = light(getComputedStyle(document.body).backgroundColor);
    const inks = [...document.querySelectorAll('a, td, th, p, h1, text')]
        .map(element => light(getComputedStyle(element)[element.tagName == 'text' ? 'fill' : 'color']));
    [ground, Math.min(...inks.map(ink => (Math.max(ink, ground) + 0.05) / (Math.min(ink, ground) + 0.05)))]
}";

struct Ui {
    process: Child,
    address: String,
    server: Option<ApiServer>,
}

impl Ui {
    fn serve(world: World) -> Self {
        let server = ApiServer::start(world);
        let mut process = server.dapr("ui --timeout 10m").stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let address = BufReader::new(process.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        Self { process, address, server: Some(server) }
    }
}

impl Drop for Ui {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

fn assert_readable(browser: &mut Chromium, page: &str) {
    for (theme, brightness) in [("light", 0.8..1.0), ("dark", 0.0..0.1)] {
        browser.prefer(theme);
        let [ground, contrast]: [f64; 2] = serde_json::from_value(browser.evaluate(COLOURS)).unwrap();
        assert!(brightness.contains(&ground) && contrast >= 4.5, "{page}, {theme}: {ground}, {contrast}");
        browser.screenshot(&format!("{page}-{theme}"));
    }
    for width in [400, 1280] {
        browser.resize(width);
        assert_eq!(browser.evaluate("document.documentElement.scrollWidth <= innerWidth"), true, "{page}, {width}");
        browser.screenshot(&format!("{page}-{width}"));
    }
}

#[test]
#[ignore = "needs Chromium: run `make test-compat`"]
fn each_page_is_reached_by_its_link_is_readable_in_both_themes_and_loads_nothing_from_elsewhere() {
    let (ui, mut browser) = (Ui::serve(shop::world()), Chromium::start());
    browser.open(&ui.address);
    for (link, status, part) in [
        ("Overview", 200, "Kubernetes v1.34.3 answers"),
        ("Apps", 200, "shop cart degraded 2 of 2 1.18.3"),
        ("cart", 200, "withheld from cart-0, cart-1"),
        ("Resources", 200, "shop Component orders state.in-memory billing"),
        ("orders", 200, "Apps that get it"),
        ("Map", 200, "pubsub.in-memory"),
        ("billing", 200, "its scopes are cart"),
        ("Actors", 200, "no actor state store"),
        ("Jobs", 502, "no scheduler runs"),
        ("Workflows", 200, "Snapshot of"),
        ("Events", 200, "No warnings."),
        ("Certificates", 200, "Sidecars"),
    ] {
        assert_eq!(browser.follow(link), status, "{link}");
        assert_has(&browser.text(), &[part]);
        let requests = browser.requests();
        let is_own = |url: &&str| url.starts_with(&ui.address) || url.starts_with("data:");
        assert!(requests.iter().all(is_own) && requests.iter().any(|url| url.ends_with("/style.css")), "{requests:?}");
        assert_readable(&mut browser, &link.to_lowercase());
    }
}

#[test]
#[ignore = "needs Chromium: run `make test-compat`"]
fn the_text_of_users_stays_text() {
    let text = "\"'><img src=x>&lt;";
    let mut world = shop::world();
    let spec = json!({"pubsubname": text, "topic": text, "routes": {"default": "/"}});
    world.objects.push(shop::app_pod("odd-0", text, ""));
    world.objects.extend([shop::component("odd", text, &[text]), shop::resource("Subscription", "odd", &spec, &[])]);
    let (ui, mut browser) = (Ui::serve(world), Chromium::start());
    browser.open(&ui.address);
    for link in ["Resources", "Map", "Apps", text] {
        assert_eq!(browser.follow(link), 200, "{link}");
        assert_has(&browser.text(), &[text]);
        assert_eq!(browser.count("img, script"), 0, "{link}");
    }
    assert_eq!([browser.follow("Resources"), browser.follow("DAPR1003")], [200; 2]);
    assert_has(&browser.text(), &["Lines with - cause the finding", "kubectl dapr explain DAPR1003"]);
    browser.follow("Apps");
    browser.enter(text);
    // The cause of `billing` quotes it too.
    assert_eq!((browser.count("img"), browser.count("tbody tr")), (0, 2));
    browser.follow("Filter");
    assert_eq!(browser.evaluate("document.activeElement.value"), text);
    assert_eq!(browser.count("meta[http-equiv]"), 0, "a refresh would erase what is typed");
}

#[test]
#[ignore = "needs Chromium: run `make test-compat`"]
fn another_name_for_loopback_and_an_address_without_the_secret_show_nothing() {
    let (ui, mut browser) = (Ui::serve(shop::world()), Chromium::start());
    let apps = format!("{}apps", ui.address);
    let without_secret = format!("{}/apps", ui.address.rsplitn(3, '/').last().unwrap());
    for (url, status) in [(apps.replace("127.0.0.1", REBOUND), 421), (without_secret, 403), (apps, 200)] {
        assert_eq!((browser.open(&url), browser.text().contains("billing")), (status, status == 200), "{url}");
    }
}

#[test]
#[ignore = "needs Chromium: run `make test-compat`"]
fn one_of_a_thousand_apps_is_found_by_pages_and_by_the_filter() {
    let apps = (0..1000).map(|at| format!("app-{at:03}")).flat_map(|app| {
        [
            shop::app_pod(&format!("{app}-0"), &app, ""),
            shop::component(&format!("{app}-state"), "state.in-memory", &[&app]),
        ]
    });
    let objects = apps.chain([shop::component("events", "pubsub.in-memory", &[])]).collect();
    let (ui, mut browser) = (Ui::serve(World { objects, ..World::default() }), Chromium::start());
    browser.open(&format!("{}apps", ui.address));
    for _ in 0..4 {
        browser.follow("Next");
    }
    assert_has(&browser.text(), &["801 to 1000 of 1000", "app-999"]);
    assert_eq!(browser.count("tbody tr"), 200);
    browser.enter("app-77");
    assert_eq!(browser.count("tbody tr"), 10);
    browser.screenshot("thousand-apps");
    browser.follow("app-777");
    assert_has(&browser.text(), &["shop / app-777", "Component app-777-state"]);
    assert!(browser.count("tbody tr") < 50, "the resources of other apps fill the page");
    browser.screenshot("thousand-app");

    browser.follow("Map");
    assert_has(&browser.text(), &["Not drawn: 960 more apps"]);
    browser.screenshot("thousand-map");
    browser.enter("app-99");
    assert_eq!((browser.count("svg a.app"), browser.count("svg .resource")), (10, 11));
}

#[test]
#[ignore = "needs Chromium: run `make test-compat`"]
fn the_overview_leads_to_a_broken_app_and_its_component_and_a_phone_shows_the_fix() {
    let (ui, mut browser) = (Ui::serve(apps::broken()), Chromium::start());
    browser.open(&ui.address);
    assert_has(&browser.text(), &["Broken apps", "shop billing down 0 of 1 daprd exits because the Component orders"]);
    browser.resize(400);
    let fix = "document.querySelector('[data-column=fix]').getBoundingClientRect().right <= innerWidth";
    assert_eq!(browser.evaluate(fix), true);
    browser.screenshot("broken-phone");
    browser.resize(1280);
    assert_eq!([browser.follow("billing"), browser.follow("orders")], [200; 2]);
    assert_has(&browser.text(), &["billing down daprd exits because"]);
    browser.follow("Map");
    assert_eq!([browser.count("svg .app.bad"), browser.count("svg .resource.faulty")], [1, 1]);
}

#[test]
#[ignore = "needs Chromium: run `make test-compat`"]
fn sorting_the_namespace_and_the_pause_are_kept() {
    let mut world = apps::broken();
    let mut other = shop::app_pod("mail-0", "mail", "");
    other["metadata"]["namespace"] = json!("office");
    world.objects.push(other);
    let (ui, mut browser) = (Ui::serve(world), Chromium::start());
    browser.open(&format!("{}apps", ui.address));
    assert_eq!([browser.count("tbody tr"), browser.count("meta[http-equiv]")], [4, 1]);
    for link in ["Pause refresh", "shop", "cart", "Overview", "Apps", "app", "app"] {
        browser.follow(link);
    }
    let column = browser.evaluate("[...document.querySelectorAll('[data-column=app]')].map(cell => cell.textContent)");
    assert_eq!((column, browser.count("meta[http-equiv]")), (json!(["cart", "billing", "archive"]), 0));
    for path in ["none", "apps?namespace=a/b", "apps?page=abc", "apps/shop/none"] {
        assert_eq!(browser.open(&format!("{}{path}", ui.address)), 404);
        assert_has(&browser.text(), &["Not found", "Filter", "Pause refresh"]);
    }
}

#[test]
#[ignore = "needs Chromium: run `make test-compat`"]
fn only_the_first_visit_and_a_request_read_workflows() {
    let world = apps::broken();
    let asked = world.asked.clone();
    let (ui, mut browser) = (Ui::serve(world), Chromium::start());
    browser.open(&format!("{}workflows", ui.address));
    let mut reads = |link| {
        asked.lock().unwrap().clear();
        browser.follow(link);
        !asked.lock().unwrap().is_empty()
    };
    assert_eq!(["Workflows", "Read again", "Workflows"].map(&mut reads), [false, true, false]);
}

/// Serves the metrics of a sidecar whose calls to the actor type `Order` all fail, and returns the port.
fn failing_sidecar() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        // The connections stay open, because the mock's forwarding would otherwise end before the answer is read.
        let mut open = Vec::new();
        for (count, mut stream) in (10..).step_by(10).zip(listener.incoming().flatten()) {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let page = format!(
                "dapr_http_server_request_count{{path=\"/v1.0/actors/Order/1/method/a\",status=\"500\"}} {count}\n"
            );
            drop(write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{page}", page.len()));
            open.push(stream);
        }
    });
    port
}

#[test]
#[ignore = "needs Chromium: run `make test-compat`"]
fn an_open_page_learns_what_fails_since_when_and_how_badly_and_still_shows_it_without_the_api_server() {
    let mut objects = vec![shop::app_pod("desk-0", "desk", "")];
    objects[0]["spec"]["containers"][0]["ports"] = json!([{"name": "dapr-metrics", "containerPort": 9090}]);
    let mut world = World { objects, servers: [(9090, failing_sidecar())].into(), ..World::default() };
    world.pages.insert("desk-0:3501/v1.0/metadata".into(), json!({}));
    let (mut ui, mut browser) = (Ui::serve(world), Chromium::start());
    browser.open(&ui.address);
    let failure = ["shop desk actors Order before ", "/s 100.0%", "the actor type Order fails"];
    browser.await_text(failure[0]);
    assert_has(&browser.text(), &failure);
    let bars = "document.querySelector('[data-column=errors] path:not(.read)').getBoundingClientRect().height";
    assert_eq!(browser.evaluate(bars), 20);
    for link in ["desk", "Map"] {
        browser.follow(link);
        assert_has(&browser.text(), &["Order error · actor type", "/s · 100.0%", "degraded · CallsFail", failure[0]]);
        assert_eq!([browser.count("svg path.fails"), browser.count("svg a[href$=actors]")], [1, 1]);
        assert_readable(&mut browser, &format!("outage-{}", link.to_lowercase()));
    }

    browser.follow("Overview");
    ui.server = None;
    assert_eq!(browser.await_text("since then: cannot list the pods"), 200);
    assert_has(&browser.text(), &failure);
}

#[test]
#[ignore = "needs Chromium: run `make test-compat`"]
fn a_hanging_check_does_not_hold_up_the_broken_apps() {
    let ui = Ui::serve(World { hanging: vec!["customresourcedefinitions"], ..apps::broken() });
    let mut browser = Chromium::start();
    browser.open(&format!("{}apps", ui.address));
    let mut stream = TcpStream::connect(ui.address.split('/').nth(2).unwrap()).unwrap();
    write!(stream, "GET {} HTTP/1.0\r\nhost: localhost\r\n\r\n", ui.address).unwrap();
    let page = std::io::read_to_string(stream).unwrap();
    assert_has(&page, &["202 Accepted", "daprd exits because the Component orders", "Reading the cluster"]);
}
