//! The bounds on making a sample value of a schema, whose types may be recursive, or exponentially wide.

/// The deepest nesting of values.
const DEPTH_MAX: usize = 32;

/// The approximate limit of a sample's text, in bytes. Each value counts as `VALUE_SIZE` besides its names.
const SIZE_MAX: usize = 64 << 10;
const VALUE_SIZE: usize = 16;

/// The remaining budget of a sample. `K` identifies a type that can contain itself.
pub(crate) struct SampleBounds<K = usize> {
    /// The types of the enclosing values.
    open: Vec<Option<K>>,
    size_left: usize,
}

impl<K: PartialEq> SampleBounds<K> {
    pub(crate) fn new() -> Self {
        Self { open: Vec::new(), size_left: SIZE_MAX }
    }

    /// Makes one value. Returns `None` beyond the bounds, and within another value of the type `key`.
    pub(crate) fn value<T>(
        &mut self,
        key: Option<K>,
        make: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Option<T> {
        self.spend(VALUE_SIZE)?;
        if self.open.len() == DEPTH_MAX || key.is_some() && self.open.contains(&key) {
            return None;
        }
        self.open.push(key);
        let value = make(self);
        self.open.pop();
        value
    }

    /// Counts `size` bytes of text.
    pub(crate) fn spend(&mut self, size: usize) -> Option<()> {
        self.size_left = self.size_left.checked_sub(size)?;
        Some(())
    }

    /// Counts a name or a value of the schema, and returns a copy of it.
    pub(crate) fn text(&mut self, text: &str) -> Option<String> {
        self.spend(text.len()).map(|()| text.to_owned())
    }
}

#[cfg(test)]
mod tests;
