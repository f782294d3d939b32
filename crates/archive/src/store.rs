//! What an archive needs of a folder or a bucket.

use std::io::{self, Read, Write};

/// Named objects, which appear whole or not at all. All calls block.
pub trait ArchiveStore: Send + Sync {
    /// Returns the names of all objects.
    ///
    /// # Errors
    ///
    /// Also if the folder or the bucket does not exist.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Opens an object.
    ///
    /// # Errors
    ///
    /// Those of the store, with [`io::ErrorKind::NotFound`] for a missing object. A broken
    /// download is an error of the reader, and never an early end.
    fn read(&self, name: &str) -> io::Result<Box<dyn Read + '_>>;

    /// Writes a short object unless it exists. Returns whether it has.
    ///
    /// # Errors
    ///
    /// Those of the store. The object may then exist, or appear later.
    fn create(&self, name: &str, content: &[u8]) -> io::Result<bool>;

    /// Writes an object durably, and checks what the store has got.
    ///
    /// # Errors
    ///
    /// Those of the store and of `content`. No object stays that is known to be damaged.
    fn write(&self, name: &str, content: &mut dyn ObjectContent) -> io::Result<()>;

    /// Deletes an object if it exists.
    ///
    /// # Errors
    ///
    /// Those of the store.
    fn delete(&self, name: &str) -> io::Result<()>;

    /// Reads some objects of at most `size_max` bytes each, at the same time if the store can.
    fn read_all(&self, names: &[String], size_max: u64) -> Vec<io::Result<Vec<u8>>> {
        let read = |name: &String| {
            let mut content = Vec::new();
            self.read(name)?.take(size_max).read_to_end(&mut content)?;
            Ok(content)
        };
        names.iter().map(read).collect()
    }

    /// Creates one object so many times, at the same time if the store can. Returns how many of
    /// the calls have written it.
    ///
    /// # Errors
    ///
    /// As [`Self::create`].
    fn create_in_race(&self, name: &str, content: &[u8], count: usize) -> io::Result<usize> {
        (0..count).map(|_| self.create(name, content).map(usize::from)).sum()
    }

    /// Deletes objects in any order.
    ///
    /// # Errors
    ///
    /// Those of the store.
    fn delete_all(&self, names: &[String]) -> io::Result<()> {
        names.iter().try_for_each(|name| self.delete(name))
    }
}

/// The source of a long object.
pub trait ObjectContent {
    /// Writes all of it.
    ///
    /// # Errors
    ///
    /// Those of the writer and of the source.
    fn fill(&mut self, writer: &mut dyn Write) -> io::Result<()>;

    /// Checks a copy.
    ///
    /// # Errors
    ///
    /// [`io::ErrorKind::InvalidData`] if it is damaged, and those of the reader.
    fn check(&self, reader: &mut dyn Read) -> io::Result<()>;
}
