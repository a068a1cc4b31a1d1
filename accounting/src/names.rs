//! Interned names: each text is stored once and referred to by a four-byte id.

use crate::text_index::{TextHash, TextIndex};

/// Position of a text in the arena, and its reference count.
#[derive(Clone, Copy, Debug, Default)]
struct Span {
    start: u32,
    len: u32,
    users: u32,
}

/// A reference-counted table of interned texts. Ids of unused texts are reused, and the arena is
/// compacted when more than half of it is unused, so that memory follows the current number of
/// names.
#[derive(Debug, Default)]
pub struct Names {
    arena: Vec<u8>,
    spans: Vec<Span>,
    free: Vec<u32>,
    dead: usize,
    index: TextIndex,
}

impl Names {
    /// Returns the id of `text`, if it is interned.
    pub fn find(&self, text: &str) -> Option<u32> {
        self.find_hashed(self.index.hash(text.as_bytes()), text)
    }

    fn find_hashed(&self, hash: TextHash, text: &str) -> Option<u32> {
        let mut ids = self.index.candidates(hash);
        ids.find(|id| self.bytes(*id) == text.as_bytes())
    }

    /// Returns the id of `text`, interning it if necessary, and adds a reference.
    ///
    /// # Panics
    /// Panics if all texts together exceed 4 GiB.
    pub fn acquire(&mut self, text: &str) -> u32 {
        let hashed = self.index.hash(text.as_bytes());
        if let Some(id) = self.find_hashed(hashed, text) {
            self.spans[id as usize].users += 1;
            return id;
        }
        let start = u32::try_from(self.arena.len()).expect("names take less than 4 GiB");
        self.arena.extend_from_slice(text.as_bytes());
        let span = Span {
            start,
            len: text.len() as u32,
            users: 1,
        };
        let id = match self.free.pop() {
            Some(id) => {
                self.spans[id as usize] = span;
                id
            }
            None => {
                self.spans.push(span);
                (self.spans.len() - 1) as u32
            }
        };
        self.index.insert(hashed, id);
        id
    }

    /// Adds a reference to an id that is in use.
    pub fn share(&mut self, id: u32) {
        self.spans[id as usize].users += 1;
    }

    /// Drops a reference. Returns whether it was the last one, which frees the id.
    pub fn release(&mut self, id: u32) -> bool {
        let span = &mut self.spans[id as usize];
        span.users -= 1;
        if span.users > 0 {
            return false;
        }
        self.index.remove(self.index.hash(self.bytes(id)), id);
        self.dead += self.spans[id as usize].len as usize;
        self.spans[id as usize] = Span::default();
        self.free.push(id);
        if self.dead > 4096 && self.dead > self.arena.len() / 2 {
            self.pack();
        }
        true
    }

    /// Returns the text of an id that is in use.
    pub fn text(&self, id: u32) -> &str {
        std::str::from_utf8(self.bytes(id)).expect("only valid UTF-8 is stored")
    }

    /// Returns the exclusive upper bound of all ids assigned so far.
    pub fn bound(&self) -> usize {
        self.spans.len()
    }

    /// Returns the text of an id that is in use, as bytes.
    pub(crate) fn bytes(&self, id: u32) -> &[u8] {
        slice(&self.arena, self.spans[id as usize])
    }

    fn pack(&mut self) {
        let mut packed = Vec::with_capacity(self.arena.len() - self.dead);
        for span in self.spans.iter_mut().filter(|s| s.users > 0) {
            let start = packed.len() as u32;
            packed.extend_from_slice(slice(&self.arena, *span));
            span.start = start;
        }
        self.arena = packed;
        self.dead = 0;
    }
}

fn slice(arena: &[u8], span: Span) -> &[u8] {
    &arena[span.start as usize..(span.start + span.len) as usize]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_has_one_number_until_its_last_user_goes() {
        let mut names = Names::default();
        let a = names.acquire("a");
        let b = names.acquire("b");
        assert_eq!(names.acquire("a"), a);
        assert!(!names.release(a));
        assert_eq!(names.find("a"), Some(a));
        assert!(names.release(a));
        assert_eq!((names.find("a"), names.find("b")), (None, Some(b)));
        assert_eq!(names.acquire("c"), a, "a freed number is used again");
        assert_eq!((names.text(a), names.text(b)), ("c", "b"));
    }

    /// Among so many texts, some have the same hash of 32 bits.
    #[test]
    fn texts_with_the_same_hash_have_different_numbers() {
        let mut names = Names::default();
        for n in 0..400_000 {
            assert_eq!(names.acquire(&n.to_string()), n);
        }
    }

    #[test]
    fn tables_hash_one_text_differently() {
        let hashes: Vec<TextHash> = (0..8)
            .map(|_| Names::default().index.hash(b"default/web-0"))
            .collect();
        assert!(hashes.iter().any(|h| *h != hashes[0]), "{hashes:?}");
    }

    #[test]
    fn churn_does_not_grow_the_arena() {
        let mut names = Names::default();
        let keep = names.acquire("kept");
        for n in 0..100_000 {
            let id = names.acquire(&format!("temporary name {n}"));
            names.release(id);
        }
        assert!(names.arena.len() < 20_000 && names.bound() == 2);
        assert_eq!(names.text(keep), "kept");
    }

    #[test]
    fn churn_beside_many_names_does_not_grow_the_arena_either() {
        let mut names = Names::default();
        let kept: Vec<u32> = (10_000..20_000)
            .map(|n| names.acquire(&format!("kept {n}")))
            .collect();
        for n in 100_000..200_000 {
            let id = names.acquire(&format!("gone {n}"));
            names.release(id);
        }
        assert!(
            names.arena.len() < 250_000,
            "100 kB are in use, and at most as much is dead: {}",
            names.arena.len()
        );
        assert_eq!(
            (names.text(kept[0]), names.text(kept[9_999])),
            ("kept 10000", "kept 19999")
        );
    }
}
