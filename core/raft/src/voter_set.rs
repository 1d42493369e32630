//! The voter set, as entries, snapshots and the vote state hold it.

use std::collections::BTreeMap;
use std::fmt;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use minikafka_model::{ControllerId, DirectoryId, MetadataOffset, Uuid};

use crate::payload_error::PayloadError;

const STATIC_VERSION: u8 = 1;
const DYNAMIC_VERSION: u8 = 2;

/// `host:port` of some controllers.
pub type Endpoints = BTreeMap<ControllerId, String>;

/// The directory id and the endpoint of each voter. A static set has no endpoints: they are configured.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VoterSet(pub BTreeMap<ControllerId, DirectoryId>, pub Endpoints);

impl VoterSet {
    /// Creates a static set.
    pub fn new(directories: BTreeMap<ControllerId, DirectoryId>) -> VoterSet {
        VoterSet(directories, Endpoints::new())
    }

    /// Whether voters can be added and removed (KIP-853).
    pub fn is_dynamic(&self) -> bool {
        !self.endpoints().is_empty()
    }

    pub fn ids(&self) -> impl ExactSizeIterator<Item = ControllerId> {
        self.0.keys().copied()
    }

    /// The directory of one voter.
    pub fn directory(&self, id: ControllerId) -> Option<DirectoryId> {
        self.0.get(&id).copied()
    }

    pub fn endpoints(&self) -> &Endpoints {
        &self.1
    }

    pub(crate) fn insert(&mut self, id: ControllerId, directory: DirectoryId, endpoint: String) {
        self.0.insert(id, directory);
        self.1.insert(id, endpoint);
    }

    pub(crate) fn remove(&mut self, id: ControllerId) {
        self.0.remove(&id);
        self.1.remove(&id);
    }

    /// A version byte, then each voter's id, directory id and, in a dynamic set, endpoint after its length.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(if self.is_dynamic() { DYNAMIC_VERSION } else { STATIC_VERSION });
        for (id, directory) in &self.0 {
            out.put_i32(id.0);
            out.put_slice(&directory.0.to_bytes());
            if let Some(endpoint) = self.endpoints().get(id) {
                out.put_u32(endpoint.len() as u32);
                out.put_slice(endpoint.as_bytes());
            }
        }
        out.freeze()
    }

    /// Decodes the output of [`VoterSet::encode`].
    ///
    /// # Errors
    /// Another version, or a length that does not fit.
    pub fn decode(bytes: &[u8]) -> Result<VoterSet, PayloadError> {
        VoterSet::read(bytes).ok_or(PayloadError::BadVoterSet(bytes.len()))
    }

    fn read(mut rest: &[u8]) -> Option<VoterSet> {
        let version = rest.try_get_u8().ok().filter(|it| [STATIC_VERSION, DYNAMIC_VERSION].contains(it))?;
        let mut directories = BTreeMap::new();
        let mut endpoints = Endpoints::new();
        while !rest.is_empty() {
            let id = ControllerId(rest.try_get_i32().ok()?);
            let directory = Uuid::from_bytes(rest.split_off(..16)?.try_into().ok()?);
            directories.insert(id, DirectoryId(directory));
            if version == DYNAMIC_VERSION {
                let length = rest.try_get_u32().ok()? as usize;
                endpoints.insert(id, str::from_utf8(rest.split_off(..length)?).ok()?.to_owned());
            }
        }
        (!directories.is_empty()).then_some(VoterSet(directories, endpoints))
    }
}

impl fmt::Display for VoterSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, (id, directory)) in self.0.iter().enumerate() {
            write!(f, "{}{id}={directory}", if i == 0 { "" } else { " " })?;
            if let Some(endpoint) = self.endpoints().get(id) {
                write!(f, "@{endpoint}")?;
            }
        }
        Ok(())
    }
}

/// A voter set and its position in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VotersAt {
    /// Offset of its entry.
    pub offset: MetadataOffset,
    pub voters: VoterSet,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_round_trip_and_a_part_does_not_decode() {
        let fixed = VoterSet::new([(ControllerId(1), DirectoryId(Uuid(7)))].into());
        let dynamic = VoterSet(fixed.0.clone(), [(ControllerId(1), "[::1]:9093".to_owned())].into());
        for (set, size) in [(fixed, 21), (dynamic, 35)] {
            let bytes = set.encode();
            assert_eq!((bytes.len(), VoterSet::decode(&bytes)), (size, Ok(set)));
            assert!((0..size).all(|end| VoterSet::decode(&bytes[..end]).is_err()));
        }
    }
}
