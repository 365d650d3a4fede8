package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"image"
	"maps"
	"os"
	"slices"

	"github.com/gangd/gangd/jobspecs/ddim/bank"
	"github.com/gangd/gangd/jobspecs/ddim/sampler"
	"github.com/gangd/gangd/jobspecs/ddim/video"
)

// inputImage is the name of the input that holds the first frame.
const inputImage = "image"

func checkInputs(inputs map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(inputs)) {
		if name != inputImage {
			return badParams("inputs: unknown input %q; expected %q", name, inputImage)
		}
	}
	return nil
}

// loadImage gives all ranks the input image, if there is one. Only rank 0 decodes it, because a large image takes
// much memory.
func (r *run) loadImage(ctx context.Context) error {
	path := r.order.Inputs[inputImage]
	if path == "" {
		return nil
	}
	pixels := make([]float64, bank.Width*bank.Height*bank.Channels)
	if r.order.Rank == 0 {
		data, err := os.ReadFile(path)
		if err != nil {
			return fmt.Errorf("read the input image: %w", err)
		}
		frame, err := video.ReadPicture(data, bank.Width, bank.Height, image.Pt(r.Width, r.Height))
		if err != nil {
			return badParams("inputs: %s: %v", inputImage, err)
		}
		for i, v := range frame.Pixels {
			pixels[i] = float64(v)
		}
	}
	pixels, err := r.group.SumInOrder(ctx, [][]float64{pixels}) // the other ranks contribute zeros
	for _, v := range pixels {
		r.imageFrame = append(r.imageFrame, float32(v))
	}
	return err
}

// blendImage blends the input image into one frame of a clip. The first frame is the image itself. The image then
// fades out over one second, or over the first half of a short video. All candidate clips thus start with the image,
// and the sampler does not need to know about it.
func (r *run) blendImage(clip []float32, frame int) {
	remaining := 1 - float64(frame)/float64(max(1, min(r.FPS, r.Frames/2)))
	if r.imageFrame == nil || remaining <= 0 {
		return
	}
	weight := remaining * remaining * (3 - 2*remaining)
	for i, v := range clip {
		clip[i] = float32(float64(weight*float64(r.imageFrame[i])) + float64((1-weight)*float64(v)))
	}
}

// modelIdentity identifies the data that the clips are drawn from: the bank, and the input image if there is one.
func (r *run) modelIdentity() string {
	if r.imageFrame == nil {
		return modelDigest
	}
	return fmt.Sprintf("%s, from %x in %d frames", modelDigest, sha256.Sum256(sampler.AppendFrame(nil, r.imageFrame)), r.FPS)
}
