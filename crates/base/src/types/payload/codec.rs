//! LZ4 and Zstandard, for entries and for the frames of a link.

use crate::types::link::Compression;

const ZSTD_LEVEL: i32 = 1;
/// By their numbers in entries and frames.
const CODECS: [Compression; 3] = [Compression::Off, Compression::Lz4, Compression::Zstd];

/// The codec that is written as `number`.
pub fn from_number(number: u8) -> Option<Compression> {
    CODECS.get(usize::from(number)).copied()
}

/// Compresses on one thread, and keeps its memory between calls.
pub struct Encoder {
    codec: Compression,
    zstd: Option<zstd::bulk::Compressor<'static>>,
    output: Vec<u8>,
}

impl Encoder {
    /// For this codec.
    pub fn new(codec: Compression) -> Self {
        let zstd = (codec == Compression::Zstd).then(|| zstd::bulk::Compressor::new(ZSTD_LEVEL));
        Self { codec, zstd: zstd.and_then(Result::ok), output: Vec::new() }
    }

    /// The codec that it uses.
    pub fn codec(&self) -> Compression {
        self.codec
    }

    /// Returns `None` if compression saves less than a sixteenth.
    pub fn compress(&mut self, input: &[u8]) -> Option<&[u8]> {
        let bound = lz4_flex::block::get_maximum_output_size(input.len());
        self.output.resize(bound.max(self.output.len()), 0);
        let output = &mut self.output[..];
        let length = match self.codec {
            Compression::Off => return None,
            Compression::Lz4 => lz4_flex::block::compress_into(input, output).ok()?,
            Compression::Zstd => self.zstd.as_mut()?.compress_to_buffer(input, output).ok()?,
        };
        (length < input.len() - input.len() / 16).then(|| &self.output[..length])
    }
}

/// Decompresses on one thread. Its memory does not depend on the input.
#[derive(Default)]
pub struct Decoder {
    zstd: Option<zstd::bulk::Decompressor<'static>>,
}

impl Decoder {
    /// Returns whether `input` was valid and has filled `output` exactly.
    #[must_use]
    pub fn decompress(&mut self, codec: Compression, input: &[u8], output: &mut [u8]) -> bool {
        let length = match codec {
            Compression::Off => output.get_mut(..input.len()).map(|output| {
                output.copy_from_slice(input);
                input.len()
            }),
            Compression::Lz4 => lz4_flex::block::decompress_into(input, output).ok(),
            Compression::Zstd => {
                let zstd = self.zstd.get_or_insert_with(Default::default);
                zstd.decompress_to_buffer(input, output).ok()
            }
        };
        length == Some(output.len())
    }
}
