//! The changes of a program in one folder, as recorded by `shim.c`.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::file_tree::{Content, DirEntry, FileTree, Node};

/// A change of the disk, or another recorded event.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    /// A name refers to a node from now on: a new file or folder, or a further name of a file.
    Enter { entry: DirEntry, node: Node },
    /// A name was removed.
    Leave { entry: DirEntry },
    /// A file or folder was renamed; the previous node of the new name loses it.
    Move { from: DirEntry, to: DirEntry, node: Node },
    /// Bytes were written at `offset`.
    Write { node: Node, offset: usize, bytes: Vec<u8> },
    /// A file was truncated, or extended with zeros.
    Resize { node: Node, size: usize },
    /// A file was extended with zeros, unless it was larger.
    Extend { node: Node, size: usize },
    /// A sync began.
    Sync,
    /// The sync that began at this position among the changes succeeded. `path` is that of the file
    /// or folder at that time, below the recorded folder.
    Synced { node: Node, begun: usize, path: PathBuf },
    /// The sync that began at this position failed: the operating system now considers the bytes
    /// clean, and no later sync writes them.
    Unsynced { node: Node, begun: usize },
    /// The program printed a line.
    Note(String),
    /// A failure was injected into a call.
    Failed,
}

/// The initial content of a folder, and all later changes.
pub(crate) struct Recording {
    /// The initial folder, including all files and folders that were created later, still without
    /// names.
    pub(crate) start: FileTree,
    pub(crate) changes: Vec<Change>,
}

/// Reads a journal and identifies its files.
struct Reader {
    folder: PathBuf,
    /// The folder after the changes that were read.
    files: FileTree,
    /// The present node of each inode number, because these are reused.
    inodes: HashMap<u64, Node>,
    /// Start positions of the syncs in progress.
    syncs: HashMap<u64, usize>,
}

impl Recording {
    /// Records the changes that `run` makes in the folder while it writes the journal.
    pub(crate) fn of(folder: &Path, journal: &Path, run: impl FnOnce()) -> io::Result<Self> {
        let (mut start, inodes) = FileTree::read(folder)?;
        run();
        let files = start.clone();
        let syncs = HashMap::new();
        let mut reader = Reader { folder: folder.to_owned(), files, inodes, syncs };
        let journal = fs::read(journal)?;
        let mut rest = &journal[..];
        let mut changes = Vec::new();
        while !rest.is_empty() {
            let record = Record::take(&mut rest);
            let change = reader.change(&record, changes.len());
            changes.push(change);
        }
        let later = reader.files.nodes[start.nodes.len()..].iter().map(|content| match content {
            Content::File(_) => Content::File(Vec::new()),
            Content::Folder(_) => Content::Folder(Default::default()),
        });
        start.nodes.extend(later);
        Ok(Self { start, changes })
    }

    /// Returns the lines that the program printed before some change, in order.
    pub(crate) fn notes(&self, end: usize) -> impl Iterator<Item = &str> {
        let notes = self.changes[..end].iter().filter_map(|change| match change {
            Change::Note(note) => Some(note.lines()),
            _ => None,
        });
        notes.flatten()
    }

    /// Returns all lines that the program printed.
    pub(crate) fn notes_of_all(&self) -> impl Iterator<Item = &str> {
        self.notes(self.changes.len())
    }
}

/// `struct head` of `shim.c` with the data that follows it.
struct Record<'a> {
    kind: u32,
    inode: u64,
    number: u64,
    path: &'a Path,
    data: &'a [u8],
}

impl<'a> Record<'a> {
    fn take(journal: &mut &'a [u8]) -> Self {
        let mut part = |size: u64| {
            let size = usize::try_from(size).expect("a record fits into memory");
            journal.split_off(..size).expect("the journal has whole records")
        };
        let small = |part: &[u8]| u32::from_ne_bytes(part.try_into().expect("4 bytes"));
        let large = |part: &[u8]| u64::from_ne_bytes(part.try_into().expect("8 bytes"));
        let kind = small(part(4));
        let path_size = small(part(4));
        let inode = large(part(8));
        let number = large(part(8));
        let data_size = large(part(8));
        let path = Path::new(text(part(path_size.into())));
        Self { kind, inode, number, path, data: part(data_size) }
    }
}

impl Reader {
    /// Returns the change of a record and applies it to the tree. `index` is the position of the
    /// change.
    fn change(&mut self, record: &Record<'_>, index: usize) -> Change {
        let number = usize::try_from(record.number).expect("a size that fits into memory");
        let change = match record.kind {
            1 => self.create(record, Content::File(Vec::new())),
            2 => self.create(record, Content::Folder(Default::default())),
            3 => {
                let node = self.files.at(&self.entry(record.path)).expect("it has a name");
                Change::Enter { entry: self.entry(Path::new(text(record.data))), node }
            }
            4 => {
                let from = self.entry(record.path);
                let node = self.files.at(&from).expect("what is renamed has a name");
                Change::Move { from, to: self.entry(Path::new(text(record.data))), node }
            }
            5 => Change::Leave { entry: self.entry(record.path) },
            6 => {
                Change::Write { node: self.node(record), offset: number, bytes: record.data.into() }
            }
            7 => Change::Resize { node: self.node(record), size: number },
            8 => Change::Extend { node: self.node(record), size: number },
            9 => {
                self.syncs.insert(record.number, index);
                Change::Sync
            }
            10 | 11 => {
                let begun = self.syncs.remove(&record.number).expect("it began");
                let node = self.node(record);
                let path = self.below(record.path).to_owned();
                match record.kind {
                    10 => Change::Synced { node, begun, path },
                    _ => Change::Unsynced { node, begun },
                }
            }
            12 => Change::Note(text(record.data).trim_end().to_owned()),
            13 => Change::Failed,
            kind => panic!("a record of kind {kind}"),
        };
        // Only names and sizes matter here, not the content.
        match &change {
            Change::Enter { entry, node } => self.files.enter(entry, *node),
            Change::Leave { entry } => self.files.leave(entry),
            Change::Move { from, to, node } => {
                self.files.leave(from);
                self.files.enter(to, *node);
            }
            _ => {}
        }
        change
    }

    fn create(&mut self, record: &Record<'_>, content: Content) -> Change {
        let node = self.files.nodes.len();
        self.files.nodes.push(content);
        self.inodes.insert(record.inode, node);
        Change::Enter { entry: self.entry(record.path), node }
    }

    fn node(&self, record: &Record<'_>) -> Node {
        let node = self.inodes.get(&record.inode);
        *node.unwrap_or_else(|| panic!("{} was never created", record.path.display()))
    }

    fn entry(&self, path: &Path) -> DirEntry {
        self.files.entry(self.below(path))
    }

    fn below<'a>(&self, path: &'a Path) -> &'a Path {
        path.strip_prefix(&self.folder).expect("only this folder is watched")
    }
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("paths and notes are text")
}
