//! Passes values through the commands of `--encode` and `--decode`.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;

use bytes::Bytes;

use super::Launcher;
use crate::error::Error;

const MAX_CACHED_BYTES: usize = 64 << 20;

/// All runs have the same input, so each value needs only one process.
#[derive(Default)]
pub(crate) struct Codec {
    cache: RefCell<HashMap<(&'static str, Vec<u8>), Bytes>>,
    cached_bytes: Cell<usize>,
}

impl Codec {
    pub(crate) async fn encode(&self, launcher: &Launcher<'_>, value: String) -> Result<Bytes, Error> {
        match &launcher.options.encode {
            Some(script) => self.convert(launcher, "--encode", script, value.as_bytes()).await,
            None => Ok(value.into()),
        }
    }

    pub(crate) async fn decode(&self, launcher: &Launcher<'_>, value: &Bytes) -> Result<Bytes, Error> {
        match &launcher.options.decode {
            Some(script) if !value.is_empty() => self.convert(launcher, "--decode", script, value).await,
            _ => Ok(value.clone()),
        }
    }

    async fn convert(
        &self,
        launcher: &Launcher<'_>,
        flag: &'static str,
        script: &str,
        value: &[u8],
    ) -> Result<Bytes, Error> {
        let key = (flag, value.to_vec());
        if let Some(converted) = self.cache.borrow().get(&key) {
            return Ok(converted.clone());
        }
        let converted = Bytes::from(launcher.pipe(script, value).await.map_err(|error| error.of(flag))?);
        if self.cached_bytes.get() < MAX_CACHED_BYTES {
            self.cached_bytes.update(|bytes| bytes + value.len() + converted.len());
            self.cache.borrow_mut().insert(key, converted.clone());
        }
        Ok(converted)
    }
}
