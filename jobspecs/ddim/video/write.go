package video

import (
	"context"
	"errors"
	"fmt"
	"image"
	"image/png"
	"os"
	"path/filepath"
)

// thumbnailWidth is the width of a thumbnail in pixels. Its height follows from the aspect ratio.
const thumbnailWidth = 320

// Stream is a clip to be written.
type Stream struct {
	Width, Height int // the video's size in pixels; must be even for 4:2:0
	FPS           int
	Frames        []Frame
}

// Artifact names the files of one video.
type Artifact struct {
	Path        string
	ContentType string
	Thumbnail   string // the path of a PNG file
}

// forEachImage scales and converts the frames one at a time, and calls use with each image.
func (s Stream) forEachImage(use func(*image.RGBA) error) error {
	for _, f := range s.Frames {
		if err := use(f.Scale(s.Width, s.Height).Image()); err != nil {
			return err
		}
	}
	return nil
}

// Write writes video.mp4 to dir, or video.gif if ffmpeg is not on the PATH. It also writes the middle frame as
// thumbnail.png. Each file appears under its name only when it is complete.
func Write(ctx context.Context, dir string, s Stream) (Artifact, error) {
	if len(s.Frames) == 0 || s.FPS < 1 || s.Width < 2 || s.Height < 2 {
		return Artifact{}, fmt.Errorf("write a video of %d frames, %dx%d at %d fps: all values must be positive", len(s.Frames), s.Width, s.Height, s.FPS)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return Artifact{}, fmt.Errorf("write a video: %w", err)
	}
	artifact := Artifact{Path: filepath.Join(dir, "video.mp4"), ContentType: "video/mp4", Thumbnail: filepath.Join(dir, "thumbnail.png")}
	encode := func(path string) error { return writeGIF(path, s) }
	ffmpeg, err := FindFFmpeg()
	switch {
	case err == nil:
		encode = func(path string) error { return writeMP4(ctx, ffmpeg, path, s) }
	case errors.Is(err, ErrNoFFmpeg):
		artifact.Path = filepath.Join(dir, "video.gif")
		artifact.ContentType = "image/gif"
	default:
		return Artifact{}, err
	}
	if err := writeAtomically(artifact.Thumbnail, func(path string) error { return writeThumbnail(path, s) }); err != nil {
		return Artifact{}, err
	}
	if err := writeAtomically(artifact.Path, encode); err != nil {
		return Artifact{}, err
	}
	return artifact, nil
}

func writeThumbnail(path string, s Stream) (err error) {
	width := min(thumbnailWidth, s.Width)
	middle := s.Frames[len(s.Frames)/2].Scale(width, max(1, s.Height*width/s.Width)).Image()
	file, err := os.Create(path)
	if err != nil {
		return fmt.Errorf("write the thumbnail: %w", err)
	}
	if err := png.Encode(file, middle); err != nil {
		file.Close()
		return fmt.Errorf("write the thumbnail: %w", err)
	}
	if err := file.Close(); err != nil {
		return fmt.Errorf("write the thumbnail: %w", err)
	}
	return nil
}

// writeAtomically calls write with a temporary path, and renames the file to path when it is complete.
func writeAtomically(path string, write func(path string) error) error {
	partial := path + ".partial"
	if err := write(partial); err != nil {
		os.Remove(partial)
		return err
	}
	if err := os.Rename(partial, path); err != nil {
		return fmt.Errorf("rename the finished file: %w", err)
	}
	return nil
}
