//! MCPServer: a server of the Model Context Protocol whose tools run as workflows.

use std::collections::BTreeMap;

use crate::declare::{declare, resource};
use crate::name_value_pair::{NameValuePair, SecretKeyRef};
use crate::values::Duration;

resource! {
    kind = "MCPServer", version = "v1alpha1", plural = "mcpservers";

    /// A connection to an MCP server.
    pub struct McpServer {
        /// Where the server is, and which workflows run before and after requests.
        pub spec: Option<McpServerSpec> = ("spec", Zero),
        /// App IDs that load it; empty means every app of the namespace.
        pub scopes: Option<Vec<String>> = ("scopes", OmitZero),
    }
}

declare! {
    /// Where the server is, and which workflows run before and after requests.
    pub struct McpServerSpec {
        /// Description for people; not used at run time.
        pub catalog: Option<Catalog> = ("catalog", Omit),
        /// Where the server is.
        pub endpoint: Endpoint = ("endpoint", Zero),
        /// Workflows that run before and after requests.
        pub middleware: Option<Middleware> = ("middleware", Omit),
        /// Whether sidecars start although the server cannot be registered.
        pub ignore_errors: Option<bool> = ("ignoreErrors", OmitZero),
    }

    /// Exactly one transport.
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "(has(self.streamableHTTP) ? 1 : 0) + (has(self.sse) ? 1 : 0) + (has(self.stdio) ? 1 : 0) == 1",
        "message": "exactly one of streamableHTTP, sse, or stdio must be set",
    }]))]
    pub struct Endpoint {
        /// HTTP with streams.
        pub streamable_http: Option<HttpTransport> = ("streamableHTTP", Omit),
        /// HTTP with server-sent events (legacy).
        pub sse: Option<HttpTransport> = ("sse", Omit),
        /// A subprocess; refused in Kubernetes.
        pub stdio: Option<StdioTransport> = ("stdio", Omit),
    }

    /// A server reached by HTTP.
    pub struct HttpTransport {
        /// URL of the server.
        #[schemars(length(min = 1))]
        pub url: String = ("url", Zero),
        /// Version of the protocol, as a date.
        pub protocol_version: Option<String> = ("protocolVersion", Omit),
        /// How long a call may take (a Go duration).
        pub timeout: Option<Duration> = ("timeout", Omit),
        /// Headers of every request.
        pub headers: Option<Vec<NameValuePair>> = ("headers", OmitZero),
        /// How requests are authenticated.
        pub auth: Option<HttpAuth> = ("auth", Omit),
    }

    /// How requests are authenticated; `oauth2` wins over `spiffe`.
    pub struct HttpAuth {
        /// Secret store of the headers' secrets; unset means Kubernetes Secrets.
        pub secret_store: Option<String> = ("secretStore", Omit),
        /// Client credentials.
        pub oauth2: Option<OAuth2> = ("oauth2", Omit),
        /// A token of the sidecar's identity.
        pub spiffe: Option<Spiffe> = ("spiffe", Omit),
    }

    /// OAuth 2 client credentials. Sidecars need `secretKeyRef`.
    pub struct OAuth2 {
        /// URL of the token endpoint.
        #[schemars(length(min = 1))]
        pub issuer: String = ("issuer", Zero),
        /// Audience of the token.
        pub audience: Option<String> = ("audience", Omit),
        /// Scopes of the token.
        pub scopes: Option<Vec<String>> = ("scopes", OmitZero),
        /// ID of the client.
        pub client_id: Option<String> = ("clientID", Omit),
        /// Secret of the client.
        pub secret_key_ref: Option<SecretKeyRef> = ("secretKeyRef", Omit),
    }

    /// A token of the sidecar's identity.
    pub struct Spiffe {
        /// The token and the header that carries it.
        pub jwt: Option<SpiffeJwt> = ("jwt", Omit),
    }

    /// The token and the header that carries it.
    pub struct SpiffeJwt {
        /// Name of the header.
        #[schemars(length(min = 1))]
        pub header: String = ("header", Zero),
        /// Text before the token.
        pub header_value_prefix: Option<String> = ("headerValuePrefix", Omit),
        /// Audience of the token.
        #[schemars(length(min = 1))]
        pub audience: String = ("audience", Zero),
    }

    /// A server run as a subprocess.
    pub struct StdioTransport {
        /// Path of the program.
        #[schemars(length(min = 1))]
        pub command: String = ("command", Zero),
        /// Arguments of the program.
        pub args: Option<Vec<String>> = ("args", OmitZero),
        /// Environment variables of the program.
        pub env: Option<Vec<NameValuePair>> = ("env", OmitZero),
    }

    /// Workflows that run before and after requests, in this order.
    pub struct Middleware {
        /// Workflows that run before each call of a tool.
        pub before_call_tool: Option<Vec<MutatingHook>> = ("beforeCallTool", OmitZero),
        /// Workflows that run after each call of a tool.
        pub after_call_tool: Option<Vec<MutatingHook>> = ("afterCallTool", OmitZero),
        /// Workflows that run before the tools are listed.
        pub before_list_tools: Option<Vec<Hook>> = ("beforeListTools", OmitZero),
        /// Workflows that run after the tools were listed.
        pub after_list_tools: Option<Vec<MutatingHook>> = ("afterListTools", OmitZero),
    }

    /// A workflow that gets the request.
    pub struct Hook {
        /// Workflow to run.
        pub workflow: HookWorkflow = ("workflow", Zero),
    }

    /// A workflow that gets the request, or its result, and may replace it.
    pub struct MutatingHook {
        /// Workflow to run.
        pub workflow: HookWorkflow = ("workflow", Zero),
        /// Whether the output of the workflow replaces what it got.
        pub mutate: Option<bool> = ("mutate", Omit),
    }

    /// A workflow of this or another app.
    pub struct HookWorkflow {
        /// Name of the workflow.
        #[schemars(length(min = 1))]
        pub workflow_name: String = ("workflowName", Zero),
        /// App that runs the workflow; unset means this one.
        pub app_id: Option<String> = ("appID", Omit),
    }

    /// Description for people.
    pub struct Catalog {
        /// Name to show.
        pub display_name: Option<String> = ("displayName", Omit),
        /// What the server does.
        pub description: Option<String> = ("description", Omit),
        /// Team that owns the server.
        pub owner: Option<Owner> = ("owner", Omit),
        /// Keywords for searches.
        pub tags: Option<Vec<String>> = ("tags", OmitZero),
        /// URLs by name.
        pub links: Option<BTreeMap<String, String>> = ("links", OmitZero),
    }

    /// Team that owns the server.
    pub struct Owner {
        /// Name of the team.
        pub team: Option<String> = ("team", Omit),
        /// How to reach the team.
        pub contact: Option<String> = ("contact", Omit),
    }
}
