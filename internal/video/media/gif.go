package media

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"image"
	"image/draw"
	"image/gif"
	"io"
	"time"
)

// Limits of GIFs, in which a few bytes can encode very many pixels.
const (
	maxGIFPixels      = 2048 * 2048 // the area of the canvas
	maxGIFTotalPixels = 2 << 30     // the sum over all frames, each counted as a whole canvas
	maxGIFFrameBytes  = 32 << 20
)

// decodeGIF reads a GIF twice: once to count its frames, and once to render them.
func decodeGIF(ctx context.Context, file io.ReadSeeker, sampling grid) (clip, error) {
	frames, err := countGIF(ctx, file)
	if err != nil {
		return clip{}, err
	}
	g, err := openGIF(file)
	if err != nil {
		return clip{}, err
	}
	c := clip{codec: "gif", size: g.size, frames: frames}
	remainingBytes := maxSampleBytes
	canvas := newCanvas(g.size)
	for i := range frames {
		if ctx.Err() != nil {
			return clip{}, context.Cause(ctx)
		}
		frame, err := g.decode()
		if err != nil {
			return clip{}, fmt.Errorf("frame %d of %d: %w", i, frames, err)
		}
		dispose := canvas.drawFrame(frame.Image[0], frame.Disposal[0])
		end := c.duration + frameDuration(frame.Delay[0])
		if sampling.hits(c.duration, end) || i == frames-1 {
			img := scaled(canvas.RGBA, fit(g.size, sampling.edge))
			s := still{c.duration, encodeJPEG(img), scaled(img, iconRect.Max)}
			remainingBytes -= len(s.jpeg)
			if remainingBytes < 0 || len(c.stills) == maxSamples {
				return clip{}, unreadable("the samples exceed %d frames or %d bytes", maxSamples, maxSampleBytes)
			}
			c.stills = append(c.stills, s)
		}
		dispose()
		c.duration = end
	}
	return c, nil
}

func countGIF(ctx context.Context, file io.ReadSeeker) (int, error) {
	g, err := openGIF(file)
	if err != nil {
		return 0, err
	}
	for frames := 0; ; frames++ {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		switch err := g.readFrame(); {
		case err == io.EOF && frames == 0:
			return 0, unreadable("no frames")
		case err == io.EOF:
			return frames, nil
		case err != nil:
			return 0, fmt.Errorf("frame %d: %w", frames, err)
		case frames >= maxGIFTotalPixels/(g.size.X*g.size.Y):
			return 0, unreadable("more than %d frames of %dx%d", frames, g.size.X, g.size.Y)
		}
	}
}

// frameDuration returns how long a frame is shown. Like browsers, it treats a delay under 20 ms as 100 ms.
func frameDuration(hundredths int) time.Duration {
	if hundredths < 2 {
		hundredths = 10
	}
	return time.Duration(hundredths) * 10 * time.Millisecond
}

// gifFile reads a GIF frame by frame, so that only one frame is in memory. image/gif can decode only all frames,
// or the first.
type gifFile struct {
	reader *bufio.Reader
	size   image.Point
	header []byte // includes the global color table
	frame  bytes.Buffer
}

func openGIF(file io.ReadSeeker) (*gifFile, error) {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	g := &gifFile{reader: bufio.NewReader(file)}
	if err := g.copy(13); err != nil {
		return nil, err
	}
	if err := g.copyColorTable(g.frame.Bytes()[10]); err != nil {
		return nil, err
	}
	g.header = bytes.Clone(g.frame.Bytes())
	g.size = image.Pt(int(g.header[6])|int(g.header[7])<<8, int(g.header[8])|int(g.header[9])<<8)
	if area := g.size.X * g.size.Y; area < 1 || area > maxGIFPixels {
		return nil, unreadable("the GIF is %dx%d pixels, want 1 to %d", g.size.X, g.size.Y, maxGIFPixels)
	}
	return g, nil
}

// The first byte of each kind of GIF block.
const (
	gifExtension = 0x21
	gifImage     = 0x2c
	gifTrailer   = 0x3b
)

// readFrame reads the bytes of one frame, with the extensions before it. It returns io.EOF at the trailer.
func (g *gifFile) readFrame() error {
	g.frame.Reset()
	for {
		if err := g.copy(1); err != nil {
			return err
		}
		switch block := g.lastByte(); block {
		case gifTrailer:
			return io.EOF
		case gifExtension:
			if err := g.copy(1); err != nil {
				return err
			}
			if err := g.copySubBlocks(); err != nil {
				return err
			}
		case gifImage:
			if err := g.copy(9); err != nil {
				return err
			}
			if err := g.copyColorTable(g.lastByte()); err != nil {
				return err
			}
			if err := g.copy(1); err != nil { // the LZW minimum code size
				return err
			}
			return g.copySubBlocks()
		default:
			return unreadable("invalid GIF block type %#x", block)
		}
	}
}

// decode returns the next frame, as a single-frame GIF.
func (g *gifFile) decode() (*gif.GIF, error) {
	if err := g.readFrame(); err != nil {
		return nil, err
	}
	singleFrame, err := gif.DecodeAll(io.MultiReader(bytes.NewReader(g.header), &g.frame, bytes.NewReader([]byte{gifTrailer})))
	if err != nil {
		return nil, unreadable("%v", err)
	}
	return singleFrame, nil
}

// copyColorTable copies the color table that follows, if the flags indicate one.
func (g *gifFile) copyColorTable(flags byte) error {
	if flags&0x80 == 0 {
		return nil
	}
	return g.copy(3 << (flags&7 + 1))
}

// copySubBlocks copies length-prefixed sub-blocks of up to 255 bytes, until an empty one.
func (g *gifFile) copySubBlocks() error {
	for {
		if err := g.copy(1); err != nil || g.lastByte() == 0 {
			return err
		}
		if err := g.copy(int64(g.lastByte())); err != nil {
			return err
		}
	}
}

func (g *gifFile) lastByte() byte { return g.frame.Bytes()[g.frame.Len()-1] }

// copy appends the next n bytes of the file to the current frame.
func (g *gifFile) copy(n int64) error {
	if int64(g.frame.Len())+n > maxGIFFrameBytes {
		return unreadable("a frame has more than %d bytes", maxGIFFrameBytes)
	}
	switch _, err := io.CopyN(&g.frame, g.reader, n); {
	case err == io.EOF:
		return unreadable("the GIF is truncated")
	default:
		return err
	}
}

// canvas is the visible state of a GIF, on a black background.
type canvas struct{ *image.RGBA }

func newCanvas(size image.Point) canvas {
	c := canvas{image.NewRGBA(image.Rectangle{Max: size})}
	c.clear(c.Rect)
	return c
}

func (c canvas) clear(r image.Rectangle) { draw.Draw(c.RGBA, r, image.Black, image.Point{}, draw.Src) }

// drawFrame draws a frame, and returns a function that applies its disposal method before the next frame.
func (c canvas) drawFrame(frame *image.Paletted, disposal byte) (dispose func()) {
	r := frame.Rect.Intersect(c.Rect)
	dispose = func() {}
	switch disposal {
	case gif.DisposalBackground:
		dispose = func() { c.clear(r) }
	case gif.DisposalPrevious:
		before := image.NewRGBA(r)
		draw.Draw(before, r, c.RGBA, r.Min, draw.Src)
		dispose = func() { draw.Draw(c.RGBA, r, before, r.Min, draw.Src) }
	}
	// image/draw converts the color of every pixel separately, which takes ten times as long.
	var colors [256][4]byte
	for i, color := range frame.Palette {
		r, g, b, a := color.RGBA()
		colors[i] = [4]byte{byte(r >> 8), byte(g >> 8), byte(b >> 8), byte(a >> 8)}
	}
	for y := r.Min.Y; y < r.Max.Y; y++ {
		to := c.Pix[c.PixOffset(r.Min.X, y):]
		for x, index := range frame.Pix[frame.PixOffset(r.Min.X, y):][:r.Dx()] {
			if color := colors[index]; color[3] != 0 { // transparent pixels leave the canvas unchanged
				copy(to[4*x:], color[:])
			}
		}
	}
	return dispose
}
