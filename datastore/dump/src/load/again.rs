//! A second reading of the files of a dump, for what a cache does not keep of pods and nodes.

use ipam_objects::facts::CoreObject;
use serde_json::Value;

use super::{Loader, reading};
use crate::batch::Batch;
use crate::error::DumpError;
use crate::groups::Groups;
use crate::loaded::Dump;
use crate::objects::objects;

/// Passes every object of the core API group that can be decoded to `each`, in no particular order.
///
/// # Errors
/// The files cannot be read again.
pub fn read_core_objects(
    dump: &Dump,
    each: &(dyn Fn(&CoreObject) + Sync),
) -> Result<(), DumpError> {
    let inputs = &dump.inputs;
    let tap = |batch: &Batch| {
        for (text, at) in batch.texts() {
            // The loader reports the texts that cannot be parsed.
            let parsed = objects(text, at.place.source.form, &|| at.head(inputs));
            for object in parsed.into_iter().flatten().map(Value::Object) {
                if object["apiVersion"] == "v1"
                    && let Ok(core) = serde_json::from_value(object)
                {
                    each(&core);
                }
            }
        }
    };
    let sink = &mut |_| {};
    let mut loader = Loader::new(sink);
    (loader.groups, _) = Groups::choose(inputs)?;
    let leave_in_files = true;
    reading::read(&mut loader, inputs, leave_in_files, &tap, &mut |_| {})
}
