package videos

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
)

// maxImageBytes is the video API's limit on an image.
const maxImageBytes = 10 << 20

// requestOptions are the options that become fields of each request. The agent validates their values.
type requestOptions struct {
	model, size, tier, negativePrompt string
	// image is the path of the first frame.
	image string
	// fields holds further fields by name, as text. imageFiles holds the paths of the model's image inputs.
	fields, imageFiles map[string]string
}

func (o *requestOptions) declare(flags *flag.FlagSet) {
	o.fields = make(map[string]string)
	o.imageFiles = make(map[string]string)
	cmdline.SingleValueVar(flags, &o.model, "model", "The video model's `NAME`, or NAME@VERSION for one version of its weights.\nDefault: the cluster's default model.")
	flags.StringVar(&o.size, "size", "", "The `SIZE` in pixels, such as 1280x720. Default: the model's first size.")
	flags.StringVar(&o.tier, "tier", "", "The `TIER`, which sets the priority and the price. Default: the model's first tier.")
	flags.StringVar(&o.negativePrompt, "negative-prompt", "", "A `TEXT` that describes what the videos should not show.")
	cmdline.SingleValueVar(flags, &o.image, "image", "Use the image in `FILE` as the first frame.")
	flags.Func("seconds", "The length in `SECONDS`. Default: the model's first length.", func(value string) error {
		return o.set(o.fields, "seconds", value)
	})
	flags.Func("seed", "The `SEED` of every video. Default: a random one for each.", func(value string) error {
		return o.set(o.fields, "seed", value)
	})
	flags.Func("input", "Set an input of the model, or another field of the request, as `NAME=VALUE`. Examples\nare num_inference_steps=20 and aspect_ratio=9:16. May be repeated.", func(pair string) error {
		return o.setPair(o.fields, pair)
	})
	flags.Func("input-image", "Set an image input of the model, as `NAME=FILE`. May be repeated.", func(pair string) error {
		return o.setPair(o.imageFiles, pair)
	})
}

func (o *requestOptions) setPair(into map[string]string, pair string) error {
	name, value, found := strings.Cut(pair, "=")
	if !found || name == "" {
		return errors.New("expected a name, an equals sign and a value")
	}
	return o.set(into, strings.ToLower(name), value) // the API ignores the case of names
}

func (o *requestOptions) set(into map[string]string, name, value string) error {
	switch {
	case value == "":
		return errors.New("the value must not be empty")
	case !utf8.ValidString(value):
		return errors.New("the value is not UTF-8")
	case o.fields[name] != "" || o.imageFiles[name] != "":
		return fmt.Errorf("%s is already set", name)
	}
	into[name] = value
	return nil
}

// request reads the images, and returns the request that all prompts share.
func (o *requestOptions) request() (request client.VideoRequest, err error) {
	if !utf8.ValidString(o.negativePrompt) {
		return request, errors.New("the negative prompt is not UTF-8")
	}
	request = client.VideoRequest{Model: o.model, Size: o.size, Tier: o.tier, NegativePrompt: o.negativePrompt, Inputs: make(map[string]any)}
	for name, value := range o.fields {
		request.Inputs[name] = value
	}
	for name, path := range o.imageFiles {
		request.Inputs[name], err = readImage(path)
		if err != nil {
			return request, err
		}
	}
	if o.image != "" {
		request.InputReference, err = readImage(o.image)
	}
	return request, err
}

func readImage(path string) (*client.ImageReference, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the image: %w", err)
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, maxImageBytes+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("cannot read the image: %w", err)
	case len(content) == 0:
		return nil, fmt.Errorf("the image %s is empty", path)
	case len(content) > maxImageBytes:
		return nil, fmt.Errorf("the image %s exceeds %d MiB", path, maxImageBytes>>20)
	}
	return client.NewImageReference(content), nil
}
