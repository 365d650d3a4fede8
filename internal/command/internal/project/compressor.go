package project

import (
	"bufio"
	"io"

	"github.com/klauspost/compress"
	"github.com/klauspost/compress/gzip"
)

const (
	// sampleBytes is the size of the sample that decides whether a file is compressed. A smaller file is always compressed.
	sampleBytes = 8 << 10
	// maxBitsPerByte separates text, with an entropy of up to 6, from weights, images and archives.
	// Those hardly shrink, and are several times slower to compress and decompress than to copy.
	maxBitsPerByte = 6
)

// compressor writes gzip members. It starts a new one whenever it turns compression on or off.
type compressor struct {
	*gzip.Writer // the writer in use, which is either deflating or storing

	deflating, storing *gzip.Writer
	output             *bufio.Writer
}

func newCompressor(to io.Writer) *compressor {
	c := &compressor{output: bufio.NewWriterSize(to, 256<<10)}
	c.deflating, _ = gzip.NewWriterLevel(c.output, gzip.BestSpeed) // the levels are valid
	c.storing, _ = gzip.NewWriterLevel(c.output, gzip.NoCompression)
	c.Writer = c.deflating
	return c
}

// adapt prepares for a file that begins with head. It samples the end of head, because a format's own header is often text.
func (c *compressor) adapt(head []byte) error {
	next := c.deflating
	if len(head) >= sampleBytes && compress.ShannonEntropyBits(head[len(head)-sampleBytes:]) > maxBitsPerByte*sampleBytes {
		next = c.storing
	}
	if next == c.Writer {
		return nil
	}
	if err := c.Writer.Close(); err != nil {
		return err
	}
	next.Reset(c.output)
	c.Writer = next
	return nil
}

// Close ends the last member, and flushes the output.
func (c *compressor) Close() error {
	if err := c.Writer.Close(); err != nil {
		return err
	}
	return c.output.Flush()
}
