//! Short texts that are built without the heap and without `format!`, which would take most of the
//! server's time.

use std::fmt;

/// An ASCII text of at most 64 bytes.
#[derive(Clone, Copy)]
pub struct Text {
    bytes: [u8; 64],
    length: usize,
}

impl Text {
    /// Begins a text.
    pub fn new(start: &str) -> Self {
        let empty = Self {
            bytes: [0; 64],
            length: 0,
        };
        empty.then(start)
    }

    /// Appends a text.
    #[inline]
    pub fn then(mut self, text: &str) -> Self {
        self.bytes[self.length..][..text.len()].copy_from_slice(text.as_bytes());
        self.length += text.len();
        self
    }

    /// Appends the last `width` digits of a number.
    #[inline]
    pub fn digits<const RADIX: u64>(mut self, number: impl Into<u64>, width: usize) -> Self {
        let mut number = number.into();
        for digit in self.bytes[self.length..][..width].iter_mut().rev() {
            *digit = b"0123456789abcdef"[(number % RADIX) as usize];
            number /= RADIX;
        }
        self.length += width;
        self
    }

    /// Appends a decimal number.
    #[inline]
    pub fn number(self, number: impl Into<u64>) -> Self {
        let number = number.into();
        let width = number.checked_ilog10().unwrap_or(0) + 1;
        self.digits::<10>(number, width as usize)
    }

    /// Returns the bytes.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(self.bytes()))
    }
}
