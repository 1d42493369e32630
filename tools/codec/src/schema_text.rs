//! Reads a schema file, in any encoding that editors use.

use std::fs::File;
use std::path::Path;

use minikafka_model::encoding::{Comments, read_text};

use crate::budget::check_size;
use crate::error::Error;
use crate::limits::MAX_SCHEMA_BYTES;

pub(crate) fn read(path: &Path) -> Result<String, Error> {
    let text =
        File::open(path).and_then(|file| read_text(file, path, Comments::Slashes)).map_err(Error::invalid)?;
    check_size(text.len(), MAX_SCHEMA_BYTES).map(|()| text)
}
