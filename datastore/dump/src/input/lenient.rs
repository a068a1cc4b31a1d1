//! Decoding of any YAML or JSON into a JSON value. A number that JSON cannot represent becomes a
//! string, so that only its field is rejected and not the whole object.

use std::cell::Cell;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::map::Entry;
use serde_json::{Map, Number, Value};

use super::limits::{ALIASES, NESTING, OBJECT, VALUES, too_aliased, too_deep, too_many};

/// How much a text may still yield. Only aliases can make it yield more bytes than it has.
pub(super) struct Budget {
    values: Cell<usize>,
    bytes: Cell<usize>,
    nesting: usize,
}

impl Budget {
    pub fn for_text(text: &str) -> Self {
        Self {
            values: Cell::new(VALUES),
            bytes: Cell::new(OBJECT.min(ALIASES * (text.len() + 1))),
            nesting: NESTING,
        }
    }

    /// Returns the budget for an entry of a YAML list, whose dash is no level of its object.
    pub fn for_entry(text: &str) -> Self {
        Self {
            nesting: NESTING + 1,
            ..Self::for_text(text)
        }
    }

    /// Decodes a value.
    pub fn decode<'de, D: Deserializer<'de>>(&self, from: D) -> Result<Value, D::Error> {
        AnyValue {
            budget: self,
            depth: 0,
        }
        .deserialize(from)
    }

    fn spend<E: Error>(&self, values: usize, bytes: usize) -> Result<(), E> {
        let bytes_left = self.bytes.get().checked_sub(values + bytes);
        self.bytes
            .set(bytes_left.ok_or_else(|| E::custom(too_aliased()))?);
        let values_left = self.values.get().checked_sub(values);
        self.values
            .set(values_left.ok_or_else(|| E::custom(too_many()))?);
        Ok(())
    }
}

/// Decodes a value at this depth.
#[derive(Clone, Copy)]
struct AnyValue<'a> {
    budget: &'a Budget,
    depth: usize,
}

impl<'de> DeserializeSeed<'de> for AnyValue<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, d: D) -> Result<Value, D::Error> {
        if self.depth > self.budget.nesting {
            return Err(Error::custom(too_deep()));
        }
        self.budget.spend(1, 0)?;
        d.deserialize_any(AnyValue {
            depth: self.depth + 1,
            ..self
        })
    }
}

impl<'de> Visitor<'de> for AnyValue<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("anything")
    }

    fn visit_bool<E>(self, v: bool) -> Result<Value, E> {
        Ok(v.into())
    }

    fn visit_i64<E>(self, v: i64) -> Result<Value, E> {
        Ok(v.into())
    }

    fn visit_u64<E>(self, v: u64) -> Result<Value, E> {
        Ok(v.into())
    }

    fn visit_i128<E>(self, v: i128) -> Result<Value, E> {
        Ok(v.to_string().into())
    }

    fn visit_u128<E>(self, v: u128) -> Result<Value, E> {
        Ok(v.to_string().into())
    }

    fn visit_f64<E>(self, v: f64) -> Result<Value, E> {
        Ok(Number::from_f64(v).map_or_else(|| v.to_string().into(), Value::Number))
    }

    fn visit_str<E: Error>(self, v: &str) -> Result<Value, E> {
        self.budget.spend(0, v.len())?;
        Ok(v.into())
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, d: D) -> Result<Value, D::Error> {
        d.deserialize_any(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Value, A::Error> {
        let mut list = Vec::new();
        while let Some(v) = seq.next_element_seed(self)? {
            list.push(v);
        }
        Ok(list.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut object = Map::new();
        while let Some(key) = map.next_key::<String>()? {
            self.budget.spend(1, key.len())?;
            let value = map.next_value_seed(self)?;
            match object.entry(key) {
                Entry::Vacant(free) => {
                    free.insert(value);
                }
                Entry::Occupied(taken) => {
                    let why = format!("duplicate key {}", taken.key());
                    return Err(Error::custom(why));
                }
            }
        }
        merge(&mut object);
        Ok(object.into())
    }
}

/// Applies the merge key of YAML: keys of the mapping take precedence over merged ones, and earlier
/// merged mappings over later ones. With a value of another type, `<<` is an ordinary key.
fn merge(object: &mut Map<String, Value>) {
    let merged = match object.get("<<") {
        Some(one @ Value::Object(_)) => vec![one.clone()],
        Some(Value::Array(all)) if all.iter().all(Value::is_object) => all.clone(),
        _ => return,
    };
    object.remove("<<");
    for (key, value) in merged.iter().filter_map(Value::as_object).flatten() {
        object.entry(key).or_insert_with(|| value.clone());
    }
}

/// Returns whether a YAML text may contain a merge key, which only [`Budget::decode`] applies.
pub(super) fn may_merge(text: &str) -> bool {
    let mut after = text.split("<<").skip(1);
    after.any(|rest| rest.trim_start().starts_with(':'))
}
