//! The JSON schema of all results.

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Value, json};

use crate::commands::adopt::{AdoptionResult, AdoptionSummary};
use crate::commands::check::{CheckItem, CheckSummary};
use crate::commands::diff::ChangedAddress;
use crate::commands::doctor::DiagnosedCluster;
use crate::commands::drain::{DrainSummary, Resident};
use crate::commands::explain::ExplainedAddress;
use crate::commands::history::{HistorySummary, TenancyRow};
use crate::commands::lock::DatastoreLock;
use crate::commands::release::ReleaseResult;
use crate::commands::repair::RepairResult;
use crate::commands::room::{RoomOfNode, RoomSummary};
use crate::commands::show::{
    AddressAssignment, BorrowedAddress, NodeBlocks, PoolCounts, PoolRow, Setting,
};
use crate::commands::simulate::{BlockSizePlan, PoolSizePlan, SimulatedPool, SimulationSummary};
use crate::commands::split::PoolPart;
use crate::commands::status::Replica;
use crate::commands::stuck::StuckPod;
use crate::commands::top::Usage;
use crate::commands::version::Version;
use crate::output::{API_VERSION, Item};

fn list<T: Item>(generator: &mut SchemaGenerator, summary: Option<Schema>) -> Value {
    let mut schema = json!({
        "type": "object",
        "properties": {
            "apiVersion": { "const": API_VERSION },
            "kind": { "const": format!("{}List", T::KIND) },
            "items": { "type": "array", "items": generator.subschema_for::<T>() },
        },
        "required": ["apiVersion", "kind", "items"],
        "additionalProperties": false,
    });
    if let Some(summary) = summary {
        schema["properties"]["summary"] = summary.into();
    }
    crate::compat::describe(T::KIND, &mut schema);
    schema
}

/// Returns the JSON schema of the output of all commands.
pub fn schema() -> Value {
    let settings = SchemaSettings::draft2020_12().for_serialize();
    let mut generator = settings.into_generator();
    let g = &mut generator;
    let summary = CheckSummary::json_schema(g);
    let rooms = RoomSummary::json_schema(g);
    let simulation = SimulationSummary::json_schema(g);
    let drain = DrainSummary::json_schema(g);
    let adoption = AdoptionSummary::json_schema(g);
    let history = HistorySummary::json_schema(g);
    let lists = [
        list::<CheckItem>(g, Some(summary)),
        list::<PoolRow>(g, None),
        list::<PoolCounts>(g, None),
        list::<NodeBlocks>(g, None),
        list::<AddressAssignment>(g, None),
        list::<BorrowedAddress>(g, None),
        list::<Setting>(g, None),
        list::<ExplainedAddress>(g, None),
        list::<TenancyRow>(g, Some(history)),
        list::<StuckPod>(g, None),
        list::<DiagnosedCluster>(g, None),
        list::<RoomOfNode>(g, Some(rooms)),
        list::<Usage>(g, None),
        list::<ChangedAddress>(g, None),
        list::<ReleaseResult>(g, None),
        list::<AdoptionResult>(g, Some(adoption)),
        list::<RepairResult>(g, None),
        list::<DatastoreLock>(g, None),
        list::<PoolPart>(g, None),
        list::<Replica>(g, None),
        list::<Version>(g, None),
        list::<SimulatedPool>(g, Some(simulation)),
        list::<BlockSizePlan>(g, None),
        list::<PoolSizePlan>(g, None),
        list::<Resident>(g, Some(drain)),
    ];
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "Output of ipamctl with -o json or -o yaml",
        "oneOf": lists,
        "$defs": generator.definitions(),
    })
}
