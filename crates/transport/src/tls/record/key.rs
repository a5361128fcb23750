//! Traffic keys, and the protection of one record.

use ring::aead::{self, Aad, LessSafeKey, UnboundKey};
use rustls::client::ClientConnectionData;
use rustls::crypto::cipher::{make_tls13_aad, Iv, Nonce};
use rustls::kernel::KernelConnection;
use rustls::server::ServerConnectionData;
use rustls::{ConnectionTrafficSecrets, ContentType, Error, PeerMisbehaved};

use super::{HEADER_BYTES, TAG_BYTES};

/// The key of one direction. It numbers the records itself, so no nonce is used twice.
pub struct Key {
    cipher: LessSafeKey,
    iv: Iv,
    sequence: u64,
}

impl Key {
    /// From the number of the next record and the secrets, as rustls hands them out.
    pub fn new((sequence, secrets): (u64, ConnectionTrafficSecrets)) -> Result<Self, Error> {
        use ConnectionTrafficSecrets::{Aes128Gcm, Aes256Gcm, Chacha20Poly1305};
        let unsupported = || Error::General("the negotiated cipher is not supported".to_owned());
        let (algorithm, key, iv) = match secrets {
            Aes128Gcm { key, iv } => (&aead::AES_128_GCM, key, iv),
            Aes256Gcm { key, iv } => (&aead::AES_256_GCM, key, iv),
            Chacha20Poly1305 { key, iv } => (&aead::CHACHA20_POLY1305, key, iv),
            _ => return Err(unsupported()),
        };
        let key = UnboundKey::new(algorithm, key.as_ref()).map_err(|_| unsupported())?;
        Ok(Self { cipher: LessSafeKey::new(key), iv, sequence })
    }

    /// The number of records that it has protected.
    pub(super) fn records(&self) -> u64 {
        self.sequence
    }

    fn next_nonce(&mut self) -> aead::Nonce {
        let nonce = Nonce::new(&self.iv, self.sequence);
        self.sequence = self.sequence.checked_add(1).expect("2^64 records take centuries");
        aead::Nonce::assume_unique_for_key(nonce.0)
    }

    /// Appends one record to `output`. `append` adds its content, which is encrypted in place.
    pub(super) fn seal(
        &mut self,
        kind: ContentType,
        output: &mut Vec<u8>,
        append: impl FnOnce(&mut Vec<u8>),
    ) {
        let start = output.len();
        output.extend_from_slice(&[0; HEADER_BYTES]);
        append(output);
        output.push(kind.into());
        let (header, body) = output[start..].split_at_mut(HEADER_BYTES);
        header.copy_from_slice(&make_tls13_aad(body.len() + TAG_BYTES));
        let nonce = self.next_nonce();
        let tag = self.cipher.seal_in_place_separate_tag(nonce, Aad::from(header), body);
        output.extend_from_slice(tag.expect("a record is within the cipher's size limit").as_ref());
    }

    /// Decrypts the record `bytes[start..]` to the front of `bytes`, in one pass. Returns the type
    /// and the length of its content.
    pub(super) fn open(
        &mut self,
        bytes: &mut [u8],
        start: usize,
    ) -> Result<(ContentType, usize), Error> {
        let header = *bytes[start..].first_chunk::<HEADER_BYTES>().ok_or(Error::DecryptError)?;
        let nonce = self.next_nonce();
        let body = self.cipher.open_within(nonce, Aad::from(header), bytes, start + HEADER_BYTES..);
        let body = body.map_err(|_| Error::DecryptError)?;
        // Zeros after the content type are padding.
        let length = body.iter().rposition(|&byte| byte != 0);
        let length = length.ok_or(PeerMisbehaved::IllegalTlsInnerPlaintext)?;
        Ok((body[length].into(), length))
    }
}

/// The part of rustls that remains after the handshake. It derives the keys for key updates.
pub enum KeySchedule {
    Client(KernelConnection<ClientConnectionData>),
    Server(KernelConnection<ServerConnectionData>),
}

impl KeySchedule {
    pub(super) fn next_sending_key(&mut self) -> Result<Key, Error> {
        Key::new(match self {
            Self::Client(client) => client.update_tx_secret()?,
            Self::Server(server) => server.update_tx_secret()?,
        })
    }

    pub(super) fn next_receiving_key(&mut self) -> Result<Key, Error> {
        Key::new(match self {
            Self::Client(client) => client.update_rx_secret()?,
            Self::Server(server) => server.update_rx_secret()?,
        })
    }

    /// The number of records that one key of the negotiated cipher may encrypt.
    pub fn confidentiality_limit(&self) -> u64 {
        let suite = match self {
            Self::Client(client) => client.negotiated_cipher_suite(),
            Self::Server(server) => server.negotiated_cipher_suite(),
        };
        suite.tls13().expect("only TLS 1.3 is offered").common.confidentiality_limit
    }
}
