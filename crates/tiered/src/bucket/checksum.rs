//! The checksums by which an object is compared with the bytes that were sent (pure).

/// A checksum that a store has computed from the bytes that it received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(feature = "stores"), expect(dead_code))]
pub(super) enum Checksum {
    Crc32c(u32),
    /// CRC-64/NVME.
    Crc64(u64),
}

/// The size and the CRC-64/NVME of the bytes so far. A build without stores opens no bucket, and needs no CRC.
pub(super) struct ObjectDigest {
    size: u64,
    #[cfg(feature = "stores")]
    crc: crc_fast::Digest,
}

impl Checksum {
    pub(super) fn matches(self, bytes: &[u8]) -> bool {
        self == match self {
            Checksum::Crc32c(_) => Checksum::Crc32c(crc32c::crc32c(bytes)),
            Checksum::Crc64(_) => ObjectDigest::of(&[bytes]).checksum(),
        }
    }
}

impl ObjectDigest {
    pub(super) fn new() -> ObjectDigest {
        ObjectDigest {
            size: 0,
            #[cfg(feature = "stores")]
            crc: crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc64Nvme),
        }
    }

    pub(super) fn of(pieces: &[impl AsRef<[u8]>]) -> ObjectDigest {
        let mut digest = ObjectDigest::new();
        pieces.iter().for_each(|it| digest.update(it.as_ref()));
        digest
    }

    pub(super) fn update(&mut self, bytes: &[u8]) {
        self.size += bytes.len() as u64;
        #[cfg(feature = "stores")]
        self.crc.update(bytes);
    }

    pub(super) fn size(&self) -> u64 {
        self.size
    }

    pub(super) fn checksum(&self) -> Checksum {
        #[cfg(feature = "stores")]
        return Checksum::Crc64(self.crc.finalize());
        #[cfg(not(feature = "stores"))]
        Checksum::Crc64(0)
    }
}
