//! The methods, fields and constants of the control plane's protocols.

use anyhow::{Context, Result};
use prost_types::{DescriptorProto, EnumDescriptorProto};

use crate::checkout::{Checkout, Names};

const SERVICES: [&str; 4] = ["operator", "placement", "scheduler", "sentry"];
/// No method of the operator has these.
const UNUSED: [&str; 6] = [
    "EventType",
    "GetHTTPEndpointRequest",
    "GetHTTPEndpointResponse",
    "ResourceConditionStatus",
    "ResourceResult",
    "ResourceType",
];

pub fn ours(of: &Checkout) -> Result<Names> {
    of_services(of, "crates/proto/proto/dapr/proto")
}

pub fn theirs(of: &Checkout) -> Result<Names> {
    let mut common = names(of, "dapr/proto/common", "scheduler")?;
    // The other common messages belong to the API of the sidecar.
    common.retain(|name| name.starts_with("scheduler Job"));
    let mut all = &of_services(of, "dapr/proto")? | &common;
    all.retain(|name| !UNUSED.iter().any(|message| name.starts_with(&format!("operator {message}."))));
    Ok(all)
}

fn of_services(of: &Checkout, folder: &str) -> Result<Names> {
    SERVICES
        .iter()
        .try_fold(Names::new(), |all, service| Ok(&all | &names(of, &format!("{folder}/{service}"), service)?))
}

fn names(of: &Checkout, folder: &str, service: &str) -> Result<Names> {
    let mut names = Names::new();
    for (path, text) in of.files(folder, ".proto")? {
        let file = protox_parse::parse(&path, &text).with_context(|| format!("read {path}"))?;
        let methods = file.service.iter().flat_map(|service| &service.method);
        names.extend(methods.map(|method| format!("{service} rpc {}", method.name())));
        add(&format!("{service} "), &file.message_type, &file.enum_type, &mut names);
    }
    Ok(names)
}

fn add(scope: &str, messages: &[DescriptorProto], enums: &[EnumDescriptorProto], names: &mut Names) {
    for one in enums {
        names.extend(one.value.iter().map(|it| format!("{scope}{}.{} = {}", one.name(), it.name(), it.number())));
    }
    for message in messages {
        let scope = format!("{scope}{}.", message.name());
        names.extend(message.field.iter().map(|field| format!("{scope}{} = {}", field.name(), field.number())));
        add(&scope, &message.nested_type, &message.enum_type, names);
    }
}
