//! Interprets decrypted records, in particular those that carry no application data.

use rustls::{AlertDescription, ContentType, Error, HandshakeType, InvalidMessage, PeerMisbehaved};

/// A peer cannot keep a thread busy, or fill its memory, with records that deliver nothing.
const RECORDS_WITHOUT_DATA_MAX: usize = 32;
/// The type (u8) and the length (u24, big-endian) of a handshake message.
const MESSAGE_HEADER_BYTES: usize = 4;

/// What a record means to its reader.
pub enum Meaning {
    Data,
    Nothing,
    /// The next record has a new key. The peer may ask for the same in the other direction.
    KeyUpdate {
        is_mutual: bool,
    },
    Close,
}

/// The state that lasts from one record to the next.
pub struct Control {
    is_client: bool,
    /// The beginning of a handshake message that continues in the next record.
    message: Vec<u8>,
    records_without_data: usize,
}

impl Control {
    pub fn new(is_client: bool) -> Self {
        Self { is_client, message: Vec::new(), records_without_data: 0 }
    }

    /// An error ends the connection.
    pub fn interpret(&mut self, kind: ContentType, content: &[u8]) -> Result<Meaning, Error> {
        if kind != ContentType::Handshake && !self.message.is_empty() {
            return Err(PeerMisbehaved::MessageInterleavedWithHandshakeMessage.into());
        }
        self.records_without_data += 1;
        match (kind, content) {
            (ContentType::ApplicationData, [_, ..]) => {
                self.records_without_data = 0;
                Ok(Meaning::Data)
            }
            _ if self.records_without_data > RECORDS_WITHOUT_DATA_MAX => {
                Err(PeerMisbehaved::TooManyEmptyFragments.into())
            }
            (ContentType::ApplicationData, []) => Ok(Meaning::Nothing),
            (ContentType::Handshake, [_, ..]) => self.handshake(content),
            // TLS 1.3 ignores the level.
            (ContentType::Alert, &[_, description]) => match description.into() {
                AlertDescription::CloseNotify => Ok(Meaning::Close),
                AlertDescription::UserCanceled => Ok(Meaning::Nothing),
                alert => Err(Error::AlertReceived(alert)),
            },
            _ => Err(unexpected(kind)),
        }
    }

    fn handshake(&mut self, content: &[u8]) -> Result<Meaning, Error> {
        self.message.extend_from_slice(content);
        while let Some((&[kind, a, b, c], rest)) = self.message.split_first_chunk() {
            let length = u32::from_be_bytes([0, a, b, c]) as usize;
            match kind.into() {
                HandshakeType::KeyUpdate => {
                    let is_mutual = match (length, rest) {
                        (1, []) => break,
                        (1, &[request @ (0 | 1)]) => request == 1,
                        (1, [_, _, ..]) => {
                            return Err(PeerMisbehaved::KeyEpochWithPendingFragment.into());
                        }
                        _ => return Err(InvalidMessage::InvalidKeyUpdate.into()),
                    };
                    self.message.clear();
                    return Ok(Meaning::KeyUpdate { is_mutual });
                }
                // Sessions are never resumed, so a ticket is skipped.
                HandshakeType::NewSessionTicket if self.is_client => {
                    if rest.len() < length {
                        break;
                    }
                    self.message.drain(..MESSAGE_HEADER_BYTES + length);
                }
                got_type => {
                    let expect_types = vec![HandshakeType::KeyUpdate];
                    return Err(Error::InappropriateHandshakeMessage { expect_types, got_type });
                }
            }
        }
        Ok(Meaning::Nothing)
    }
}

/// The error for a record of the wrong type.
pub fn unexpected(got_type: ContentType) -> Error {
    Error::InappropriateMessage { expect_types: vec![ContentType::ApplicationData], got_type }
}
