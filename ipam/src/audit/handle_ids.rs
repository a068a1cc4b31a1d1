//! Numbers the ids of handles. They take most of the memory of an audit, so the usual ones are
//! stored in 43 bytes instead of 80.

use data_encoding::{BASE64_NOPAD, HEXLOWER};
use ipam_accounting::names::Names;

use crate::ids::HandleId;

/// Start of the id of a pod's handle. The id of its sandbox follows, in hexadecimal digits.
const POD_PREFIX: &str = "k8s-pod-network.";
/// Size of the id of a sandbox.
const SANDBOX_BYTES: usize = 32;
/// Start of an id that is stored as it is. The other stored texts, in Base64, never have it.
const PLAIN: char = '=';

/// Ids of handles, numbered from 0 in the order in which they were first seen.
#[derive(Default)]
pub(super) struct HandleIds {
    stored: Names,
    /// Saves an allocation for each id.
    buffer: String,
}

impl HandleIds {
    /// Returns the number of a sanitised id.
    pub(super) fn number(&mut self, id: &str) -> u32 {
        self.buffer.clear();
        match sandbox_of(id) {
            Some(sandbox) => BASE64_NOPAD.encode_append(&sandbox, &mut self.buffer),
            None => {
                self.buffer.push(PLAIN);
                self.buffer.push_str(id);
            }
        }
        self.stored.acquire(&self.buffer)
    }

    /// Returns the id of a number.
    pub(super) fn id(&self, number: u32) -> HandleId {
        let stored = self.stored.text(number);
        if let Some(id) = stored.strip_prefix(PLAIN) {
            return HandleId::new(id);
        }
        let sandbox = BASE64_NOPAD.decode(stored.as_bytes());
        let digits = HEXLOWER.encode(&sandbox.expect("stored in Base64"));
        HandleId::new(&format!("{POD_PREFIX}{digits}"))
    }
}

/// Returns the id of the sandbox, if the id of the handle can be restored from it.
fn sandbox_of(id: &str) -> Option<[u8; SANDBOX_BYTES]> {
    let digits = id.strip_prefix(POD_PREFIX)?;
    if digits.len() != 2 * SANDBOX_BYTES {
        return None;
    }
    let mut sandbox = [0; SANDBOX_BYTES];
    HEXLOWER.decode_mut(digits.as_bytes(), &mut sandbox).ok()?;
    Some(sandbox)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGITS: &str = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";

    #[test]
    fn similar_ids_keep_their_own_number_and_text() {
        let usual = format!("{POD_PREFIX}{DIGITS}");
        let mut ids = HandleIds::default();
        ids.number(&usual);
        let packed = ids.stored.text(0).to_owned();
        assert_eq!(packed.len(), 43);
        let all = [
            usual.clone(),
            format!("{POD_PREFIX}{}", DIGITS.to_uppercase()),
            format!("{POD_PREFIX}{}", &DIGITS[2..]),
            format!("{POD_PREFIX}{}\u{e9}", &DIGITS[2..]),
            format!("{usual}00"),
            format!("other-network.{DIGITS}"),
            format!("={packed}"),
            packed,
            DIGITS.into(),
            String::new(),
        ];
        for _ in 0..2 {
            for (number, id) in (0..).zip(&all) {
                assert_eq!(ids.number(id), number, "{id}");
                assert_eq!(ids.id(number).as_str(), id);
            }
        }
    }
}
