//! WAL errors. Their names are passed to JavaScript; see `src/platform/native/wal-errors.ts`.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use super::disk::is_no_space;

/// An error from a WAL operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WalError {
    /// A system call failed.
    Io {
        operation: &'static str,
        path: PathBuf,
        message: String,
        no_space: bool,
    },
    /// The data on disk is corrupt. Nothing was modified.
    Corrupt {
        segment: String,
        offset: u64,
        reason: String,
    },
    /// Another process has the WAL open.
    Locked { dir: PathBuf },
    /// The directory contains no WAL.
    Absent { dir: PathBuf },
    /// Cannot create a WAL, because the directory already contains one, in our format or etcd's.
    Exists { dir: PathBuf },
    /// The caller passed invalid options or records, which indicates a bug in the caller.
    Invalid { reason: &'static str },
}

impl WalError {
    pub(crate) fn io(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io {
            operation,
            path: path.to_path_buf(),
            message: error.to_string(),
            no_space: is_no_space(&error),
        }
    }

    pub(crate) fn corrupt(segment: &str, offset: u64, reason: impl Into<String>) -> Self {
        Self::Corrupt {
            segment: segment.to_owned(),
            offset,
            reason: reason.into(),
        }
    }

    pub fn is_no_space(&self) -> bool {
        matches!(self, Self::Io { no_space: true, .. })
    }

    /// Returns the name of the corresponding JavaScript error class.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Io { .. } => "WalIoError",
            Self::Corrupt { .. } => "WalCorruptError",
            Self::Locked { .. } => "WalLockedError",
            Self::Absent { .. } => "WalAbsentError",
            Self::Exists { .. } => "WalExistsError",
            Self::Invalid { .. } => "WalInvalidError",
        }
    }
}

impl fmt::Display for WalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io {
                operation,
                path,
                message,
                no_space,
            } => {
                write!(f, "wal: {operation} {}: {message}", path.display())?;
                if *no_space {
                    f.write_str("; free disk space and restart, no acknowledged data was lost")?;
                }
                Ok(())
            }
            Self::Corrupt {
                segment,
                offset,
                reason,
            } => {
                write!(
                    f,
                    "wal: segment {segment} is corrupt at offset {offset}: {reason}"
                )
            }
            Self::Locked { dir } => {
                write!(f, "wal: {} is in use by another process", dir.display())
            }
            Self::Absent { dir } => write!(f, "wal: no WAL found in {}", dir.display()),
            Self::Exists { dir } => write!(f, "wal: {} already contains a WAL", dir.display()),
            Self::Invalid { reason } => write!(f, "wal: {reason}"),
        }
    }
}

impl std::error::Error for WalError {}
