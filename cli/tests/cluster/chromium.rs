//! Drives one tab of a headless Chromium through the DevTools protocol, over pipes.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use tempfile::TempDir;

/// Only so that a test ends whose browser hangs.
const TIMEOUT: Duration = Duration::from_mins(2);
/// A name that leads to loopback, as that of a site which rebinds its DNS. No other name is resolved.
pub const REBOUND: &str = "rebound.test";

pub struct Chromium {
    process: Child,
    messages: Receiver<Value>,
    /// Those since the last page began to load.
    events: Vec<Value>,
    session: Option<Value>,
    _profile: TempDir,
}

impl Chromium {
    pub fn start() -> Self {
        programs::packages::ensure(programs::packages::BROWSER).unwrap();
        let profile = tempfile::tempdir().unwrap();
        // The protocol uses the descriptors 3 and 4. The sandbox does not start for root.
        let mut shell = Command::new("sh");
        shell.args(["-c", "exec chromium \"$@\" 3<&0 4>&1 </dev/null >/dev/null 2>&1", "sh"]);
        shell.args(["--headless", "--remote-debugging-pipe", "--no-sandbox", "--no-proxy-server"]);
        shell.args(["--disable-background-networking", "--disable-component-update", "--disable-gpu"]);
        shell.arg(format!("--host-resolver-rules=MAP {REBOUND} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"));
        shell.arg(format!("--user-data-dir={}", profile.path().display()));
        let mut process = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (output, (sender, messages)) = (BufReader::new(process.stdout.take().unwrap()), channel());
        std::thread::spawn(move || {
            let mut all = output.split(0).map_while(|message| serde_json::from_slice(&message.ok()?).ok());
            all.try_for_each(|message| sender.send(message))
        });
        let mut browser = Self { process, messages, events: Vec::new(), session: None, _profile: profile };
        let tab = browser.call("Target.createTarget", &json!({"url": "about:blank"}))["targetId"].take();
        let attached = browser.call("Target.attachToTarget", &json!({"targetId": tab, "flatten": true}));
        browser.session = Some(attached["sessionId"].clone());
        for domain in ["Page", "Network"] {
            browser.call(&format!("{domain}.enable"), &json!({}));
        }
        browser.resize(1280);
        browser
    }

    fn send(&mut self, method: &str, parameters: &Value) -> std::io::Result<()> {
        let mut message = json!({"id": 1, "method": method, "params": parameters});
        if let Some(session) = &self.session {
            message["sessionId"] = session.clone();
        }
        self.process.stdin.as_ref().unwrap().write_all(format!("{message}\0").as_bytes())
    }

    fn call(&mut self, method: &str, parameters: &Value) -> Value {
        self.send(method, parameters).unwrap();
        loop {
            let mut message = self.messages.recv_timeout(TIMEOUT).expect(method);
            if message["id"] == 1 {
                assert!(message["error"].is_null(), "{method}: {message}");
                return message["result"].take();
            }
            self.events.push(message);
        }
    }

    fn events(&self, method: &str) -> impl Iterator<Item = &Value> {
        self.events.iter().filter(move |event| event["method"] == method).map(|event| &event["params"])
    }

    /// Returns the status of the page to which the action leads. A page with the status 202 reloads itself until it is
    /// complete, and that is awaited.
    fn load(&mut self, action: impl FnOnce(&mut Self)) -> u64 {
        self.events.clear();
        action(self);
        let status = |browser: &Self| {
            let is_page = |event: &&Value| event["type"] == "Document" && event["response"]["status"] != 202;
            let page = browser.events("Network.responseReceived").find(is_page)?;
            let mut loads = browser.events("Page.loadEventFired");
            loads.find(|load| load["timestamp"].as_f64() > page["timestamp"].as_f64())?;
            page["response"]["status"].as_u64()
        };
        loop {
            if let Some(status) = status(self) {
                return status;
            }
            self.events.push(self.messages.recv_timeout(TIMEOUT).expect("the page loads"));
        }
    }

    pub fn open(&mut self, url: &str) -> u64 {
        self.load(|browser| drop(browser.call("Page.navigate", &json!({ "url": url }))))
    }

    /// Waits until the page has reloaded itself with this text, and returns its status.
    pub fn await_text(&mut self, text: &str) -> u64 {
        let began = Instant::now();
        loop {
            let (status, shown) = (self.load(|_| {}), self.text());
            if shown.contains(text) {
                return status;
            }
            assert!(began.elapsed() < TIMEOUT, "{text} is not in: {shown}");
        }
    }

    /// Follows the first link whose text begins with this.
    pub fn follow(&mut self, text: &str) -> u64 {
        let link = format!("[...document.querySelectorAll('a')].find(a => a.textContent.startsWith({}))", json!(text));
        self.load(|browser| drop(browser.evaluate(&format!("{link}.dispatchEvent(new MouseEvent('click'))"))))
    }

    /// Opens the filter, replaces the text in its first field, and presses Enter.
    pub fn enter(&mut self, text: &str) -> u64 {
        self.follow("Filter");
        self.evaluate("document.querySelector('input').select()");
        self.call("Input.insertText", &json!({ "text": text }));
        let key = json!({"type": "keyDown", "key": "Enter", "text": "\r", "windowsVirtualKeyCode": 13});
        self.load(|browser| drop(browser.call("Input.dispatchKeyEvent", &key)))
    }

    pub fn evaluate(&mut self, script: &str) -> Value {
        let mut outcome = self.call("Runtime.evaluate", &json!({"expression": script, "returnByValue": true}));
        assert!(outcome["exceptionDetails"].is_null(), "{script}: {outcome}");
        outcome["result"]["value"].take()
    }

    /// The text that a user sees, with single spaces.
    pub fn text(&mut self) -> String {
        self.evaluate("document.body.innerText").as_str().unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
    }

    pub fn count(&mut self, selector: &str) -> u64 {
        self.evaluate(&format!("document.querySelectorAll({}).length", json!(selector))).as_u64().unwrap()
    }

    /// All that the page has asked for, also what the browser then blocked.
    pub fn requests(&self) -> Vec<&str> {
        self.events("Network.requestWillBeSent").filter_map(|event| event["request"]["url"].as_str()).collect()
    }

    /// `theme` is `light` or `dark`.
    pub fn prefer(&mut self, theme: &str) {
        self.call(
            "Emulation.setEmulatedMedia",
            &json!({"features": [{"name": "prefers-color-scheme", "value": theme}]}),
        );
    }

    pub fn resize(&mut self, width: u32) {
        let screen = json!({"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": false});
        self.call("Emulation.setDeviceMetricsOverride", &screen);
    }

    /// Writes `target/tmp/ui/NAME.png`, for people to look at.
    pub fn screenshot(&mut self, name: &str) {
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("ui");
        let picture = self.call("Page.captureScreenshot", &json!({}));
        let picture = BASE64_STANDARD.decode(picture["data"].as_str().unwrap()).unwrap();
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::write(folder.join(format!("{name}.png")), picture).unwrap();
    }
}

impl Drop for Chromium {
    /// A browser that is killed leaves its children behind.
    fn drop(&mut self) {
        self.session = None;
        drop(self.send("Browser.close", &json!({})));
        while self.messages.recv_timeout(TIMEOUT).is_ok() {}
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
