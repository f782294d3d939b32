//! Files and folders in memory.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path};

/// A file or folder, independent of its names: its position in a [`FileTree`].
pub(crate) type Node = usize;

#[derive(Clone, Debug)]
pub(crate) enum Content {
    File(Vec<u8>),
    Folder(BTreeMap<String, Node>),
}

/// A folder with everything below it. Nodes without any name left are kept.
#[derive(Clone, Debug)]
pub(crate) struct FileTree {
    /// The first one is the folder itself.
    pub(crate) nodes: Vec<Content>,
}

/// A name in a folder.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct DirEntry {
    pub(crate) folder: Node,
    pub(crate) name: String,
}

impl FileTree {
    /// Creates an empty folder.
    pub(crate) fn empty() -> Self {
        Self { nodes: vec![Content::Folder(BTreeMap::new())] }
    }

    /// Reads a folder. Also returns the node of each inode number.
    pub(crate) fn read(path: &Path) -> io::Result<(Self, HashMap<u64, Node>)> {
        let mut files = Self::empty();
        let mut inodes = HashMap::from([(fs::metadata(path)?.ino(), ROOT)]);
        files.read_folder(path, ROOT, &mut inodes)?;
        Ok((files, inodes))
    }

    fn read_folder(
        &mut self,
        path: &Path,
        folder: Node,
        inodes: &mut HashMap<u64, Node>,
    ) -> io::Result<()> {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let name = entry.file_name().into_string().expect("our names are ASCII");
            let metadata = entry.metadata()?;
            let known = inodes.get(&metadata.ino()).copied();
            let node = known.unwrap_or(self.nodes.len());
            inodes.insert(metadata.ino(), node);
            if known.is_none() && metadata.is_dir() {
                self.nodes.push(Content::Folder(BTreeMap::new()));
                self.read_folder(&entry.path(), node, inodes)?;
            } else if known.is_none() {
                self.nodes.push(Content::File(fs::read(entry.path())?));
            }
            self.enter(&DirEntry { folder, name }, node);
        }
        Ok(())
    }

    /// Writes the whole tree into an empty folder.
    pub(crate) fn write(&self, path: &Path) -> io::Result<()> {
        self.write_folder(path, ROOT)
    }

    fn write_folder(&self, path: &Path, folder: Node) -> io::Result<()> {
        for (name, node) in self.names(folder) {
            let path = path.join(name);
            match &self.nodes[*node] {
                Content::File(bytes) => fs::write(path, bytes)?,
                Content::Folder(_) => {
                    fs::create_dir(&path)?;
                    self.write_folder(&path, *node)?;
                }
            }
        }
        Ok(())
    }

    /// Returns all files by their paths below the folder, and all folders without content.
    pub(crate) fn files(&self) -> BTreeMap<String, Option<&[u8]>> {
        let mut files = BTreeMap::new();
        self.collect(ROOT, "", &mut files);
        files
    }

    fn collect<'a>(
        &'a self,
        folder: Node,
        path: &str,
        files: &mut BTreeMap<String, Option<&'a [u8]>>,
    ) {
        for (name, node) in self.names(folder) {
            let path = format!("{path}/{name}");
            match &self.nodes[*node] {
                Content::File(bytes) => {
                    files.insert(path, Some(bytes));
                }
                Content::Folder(_) => {
                    self.collect(*node, &path, files);
                    files.insert(path, None);
                }
            }
        }
    }

    /// Returns the folder and the name that a path below the tree's folder refers to.
    pub(crate) fn entry(&self, path: &Path) -> DirEntry {
        let mut folder = ROOT;
        let mut names = path.components().filter_map(|part| match part {
            Component::Normal(name) => Some(name.to_str().expect("our names are ASCII").to_owned()),
            _ => None,
        });
        let mut name = names.next().unwrap_or_default();
        for next in names {
            folder = self.at(&DirEntry { folder, name }).expect("the folders above it exist");
            name = next;
        }
        DirEntry { folder, name }
    }

    /// Returns the node with this name.
    pub(crate) fn at(&self, entry: &DirEntry) -> Option<Node> {
        self.names(entry.folder).get(&entry.name).copied()
    }

    pub(crate) fn enter(&mut self, entry: &DirEntry, node: Node) {
        self.names_mut(entry.folder).insert(entry.name.clone(), node);
    }

    pub(crate) fn leave(&mut self, entry: &DirEntry) {
        self.names_mut(entry.folder).remove(&entry.name);
    }

    /// Returns the bytes of a file.
    pub(crate) fn bytes_mut(&mut self, node: Node) -> &mut Vec<u8> {
        match &mut self.nodes[node] {
            Content::File(bytes) => bytes,
            Content::Folder(names) => panic!("a folder takes no bytes: {names:?}"),
        }
    }

    fn names(&self, folder: Node) -> &BTreeMap<String, Node> {
        match &self.nodes[folder] {
            Content::Folder(names) => names,
            Content::File(_) => panic!("a file has no names in it"),
        }
    }

    fn names_mut(&mut self, folder: Node) -> &mut BTreeMap<String, Node> {
        match &mut self.nodes[folder] {
            Content::Folder(names) => names,
            Content::File(_) => panic!("a file has no names in it"),
        }
    }
}

pub(crate) const ROOT: Node = 0;
