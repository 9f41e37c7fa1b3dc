//! What a simulated sidecar sends and reads in each of the two protocols of placement.

use bytes::Bytes;
use proto::placement::v1::{Host, HostOperation};
use proto::scheduler::v1::report_actor_types_request::Msg;
use proto::scheduler::v1::{ActorHost, Operation, PlacementOrderAck, ReportActorTypesRequest};

use super::orders::{self, Order, Tables};
use crate::grpc::frame;

/// The API level of 1.16 to 1.19.
const API_LEVEL: u32 = 20;

#[derive(Debug, Clone, Copy)]
pub enum Protocol {
    Placement,
    /// Since 1.19.
    Scheduler,
}

impl Protocol {
    pub const fn method(self) -> &'static str {
        match self {
            Self::Placement => "/dapr.proto.placement.v1.Placement/ReportDaprStatus",
            Self::Scheduler => "/dapr.proto.scheduler.v1.Scheduler/ReportActorTypes",
        }
    }

    pub fn report(self, namespace: &str, app_id: &str, address: String, actor_types: Vec<String>) -> Bytes {
        let (app_id, namespace) = (app_id.into(), namespace.into());
        match self {
            Self::Placement => frame(&Host {
                name: address,
                entities: actor_types,
                id: app_id,
                api_level: API_LEVEL,
                namespace,
                operation: HostOperation::Report.into(),
                ..Host::default()
            }),
            Self::Scheduler => to_scheduler(Msg::Report(ActorHost { address, app_id, namespace, actor_types })),
        }
    }

    /// `tables` belongs to the stream. Returns `None` if the message is invalid.
    pub fn parse(self, message: &[u8], tables: &mut Tables) -> Option<Order> {
        match self {
            Self::Placement => orders::parse(message),
            Self::Scheduler => tables.parse(message),
        }
    }

    /// The answer to an order that was executed.
    pub fn acknowledgement(self, namespace: &str, app_id: &str, order: &Order) -> Bytes {
        let operation = match (self, order.operation) {
            (Self::Placement, _) => {
                let (id, namespace, operation) = (app_id.into(), namespace.into(), order.operation.into());
                return frame(&Host { id, namespace, operation, version: Some(order.version), ..Host::default() });
            }
            (Self::Scheduler, HostOperation::Lock) => Operation::Lock,
            (Self::Scheduler, HostOperation::Update) => Operation::Update,
            (Self::Scheduler, _) => Operation::Unlock,
        };
        to_scheduler(Msg::Ack(PlacementOrderAck { operation: operation.into(), seq: order.version }))
    }
}

fn to_scheduler(message: Msg) -> Bytes {
    frame(&ReportActorTypesRequest { msg: Some(message) })
}
