//! Parses a sidecar's gRPC request: the method from its path, and the message from its body.

use std::time::Duration;

use grpc_server::RequestBody;
use http_body_util::{BodyExt as _, Limited};
use prost::Message as _;

use crate::core::api_kind::ApiKind;
use crate::status::Refusal;

const SERVICE: &str = "/dapr.proto.operator.v1.Operator/";
/// Max size of a request's body, in bytes. A request has only a few Kubernetes names, of at most 253 bytes each.
const REQUEST_LIMIT: usize = 4 << 10;
/// Timeout for reading the body of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// Lists the objects of a kind. The string is the prefix of the error message for a namespace that is not watched.
    List(ApiKind, &'static str),
    /// Opens a stream of update events for a kind.
    Update(ApiKind),
    GetConfiguration,
    GetResiliency,
    /// The predecessor of `ListSubscriptionsV2`. It names no namespace, so it is always refused, as in upstream.
    ListSubscriptions,
}

impl Method {
    /// The method for a request's HTTP path; `None` for an unknown method.
    pub fn of(path: &str) -> Option<Self> {
        Some(match path.strip_prefix(SERVICE)? {
            "ListComponents" => Self::List(ApiKind::Component, "error getting components"),
            "ListHTTPEndpoints" => Self::List(ApiKind::HttpEndpoint, "error listing http endpoints"),
            "ListMCPServers" => Self::List(ApiKind::McpServer, "error listing MCP servers"),
            "ListResiliency" => Self::List(ApiKind::Resiliency, "error listing resiliencies"),
            "ListSubscriptionsV2" => Self::List(ApiKind::Subscription, "error getting subscriptions"),
            "ListWorkflowAccessPolicy" => {
                Self::List(ApiKind::WorkflowAccessPolicy, "error listing workflow access policies")
            }
            "ComponentUpdate" => Self::Update(ApiKind::Component),
            "ConfigurationUpdate" => Self::Update(ApiKind::Configuration),
            "HTTPEndpointUpdate" => Self::Update(ApiKind::HttpEndpoint),
            "MCPServerUpdate" => Self::Update(ApiKind::McpServer),
            "ResiliencyUpdate" => Self::Update(ApiKind::Resiliency),
            "SubscriptionUpdate" => Self::Update(ApiKind::Subscription),
            "WorkflowAccessPolicyUpdate" => Self::Update(ApiKind::WorkflowAccessPolicy),
            "GetConfiguration" => Self::GetConfiguration,
            "GetResiliency" => Self::GetResiliency,
            "ListSubscriptions" => Self::ListSubscriptions,
            _ => return None,
        })
    }

    /// The namespace that the request names.
    pub fn namespace(self, request: &RequestMessage) -> &str {
        match self {
            Self::List(ApiKind::Subscription, _) | Self::GetConfiguration | Self::GetResiliency => &request.second,
            Self::List(..) | Self::Update(_) => &request.first,
            Self::ListSubscriptions => "",
        }
    }
}

/// One message type that decodes the requests of all methods. The meaning of the first two strings depends on the
/// method: one is the namespace, and in get calls the other is the object's name. In `GetConfiguration`, the third is
/// the name of the sidecar's pod. Sidecars up to 1.17 name their pod in other requests too, where it is ignored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RequestMessage {
    #[prost(string, tag = "1")]
    pub first: String,
    #[prost(string, tag = "2")]
    pub second: String,
    #[prost(string, tag = "3")]
    pub third: String,
}

impl RequestMessage {
    pub async fn read(body: RequestBody) -> Result<Self, Refusal> {
        const HEAD: usize = 5;
        let collected = tokio::time::timeout(REQUEST_TIMEOUT, Limited::new(body, REQUEST_LIMIT).collect()).await;
        let bytes = match collected {
            Ok(Ok(collected)) => collected.to_bytes(),
            Ok(Err(error)) if error.is::<http_body_util::LengthLimitError>() => return Err(Refusal::TooLarge),
            Ok(Err(_)) | Err(_) => return Err(Refusal::Malformed("the body did not arrive")),
        };
        let Some((head, message)) = bytes.split_at_checked(HEAD) else {
            return Err(Refusal::Malformed("it has no message"));
        };
        if head[0] != 0 {
            return Err(Refusal::Malformed("it is compressed"));
        }
        if head[1..] != u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes() {
            return Err(Refusal::Malformed("the body is not exactly one gRPC message"));
        }
        Self::decode(message).map_err(|_| Refusal::Malformed("the message cannot be decoded"))
    }
}
