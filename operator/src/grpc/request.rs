//! The method and the message of a request.

use std::time::Duration;

use grpc_server::RequestBody;
use http_body_util::{BodyExt as _, Limited};
use prost::Message as _;

use crate::core::api_kind::ApiKind;
use crate::status::Refusal;

const SERVICE: &str = "/dapr.proto.operator.v1.Operator/";
/// Names in Kubernetes have at most 253 bytes.
const REQUEST_LIMIT: usize = 4 << 10;
/// Time for a request to arrive.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// The text is the beginning of each error.
    List(ApiKind, &'static str),
    Update(ApiKind),
    GetConfiguration,
    GetResiliency,
    /// Always refused: upstream asks for an empty namespace here.
    ListSubscriptions,
}

impl Method {
    /// `None` for an unknown method.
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

/// Every method has the same message. Name and namespace are the first two fields, in an order that
/// depends on the method. The third is the pod in `GetConfiguration`; sidecars up to 1.17 send a pod in other requests
/// too.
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
            Ok(Err(_)) | Err(_) => return Err(Refusal::Malformed("it did not arrive")),
        };
        let Some((head, message)) = bytes.split_at_checked(HEAD) else {
            return Err(Refusal::Malformed("it has no message"));
        };
        if head[0] != 0 {
            return Err(Refusal::Malformed("it is compressed"));
        }
        if head[1..] != u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes() {
            return Err(Refusal::Malformed("it is not one message"));
        }
        Self::decode(message).map_err(|_| Refusal::Malformed("its message is not of this service"))
    }
}
