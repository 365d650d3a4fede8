package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/jobspecs/ddim/allreduce"
	"github.com/gangd/gangd/jobspecs/ddim/bank"
	"github.com/gangd/gangd/jobspecs/ddim/sampler"
	"github.com/gangd/gangd/jobspecs/ddim/video"
)

// modelDigest identifies the bank and the CPU architecture, because frames are bit-identical only within one architecture.
const modelDigest = bank.Digest + "/" + runtime.GOARCH

// classWrite is the error class of a failure to write the video's files.
const classWrite = "write_failed"

// program is the reference runner.
type program struct {
	loadTime    time.Duration // the simulated time to load weights
	models      modelOptions
	joinTimeout time.Duration
	peerTimeout time.Duration
	gpuUUID     string // the UUID of this process's GPU, if it has one
	log         *log.Logger

	modelFaults faults
	leaked      [][]byte // keeps alive the memory that params.leak allocates
}

// Load simulates loading weights, by sleeping for the -load duration. It reads only the faults of a pushed model.
func (p *program) Load(ctx context.Context) (digest string, err error) {
	if err := simulateWork(ctx, p.loadTime); err != nil {
		return "", err
	}
	p.modelFaults, err = readModelFaults(os.Getenv("GANGD_MODEL_DIR"))
	if err != nil {
		return "", err
	}
	return modelDigest, nil
}

// simulateWork sleeps for the duration of the simulated work, unless ctx ends first.
func simulateWork(ctx context.Context, work time.Duration) error {
	if work <= 0 {
		return nil
	}
	select {
	case <-time.After(work):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Run renders one video, as one rank.
func (p *program) Run(ctx context.Context, order runner.Order, progress runner.Progress) (runner.Result, error) {
	params, err := parseParams(order.Params)
	if err != nil {
		return runner.Result{}, err
	}
	if p.modelFaults != (faults{}) {
		params.faults = p.modelFaults
	}
	if err := checkInputs(order.Inputs); err != nil {
		return runner.Result{}, err
	}
	if params.Frames < order.World {
		return runner.Result{}, badParams("params: %d frames cannot be spread over %d ranks", params.Frames, order.World)
	}
	r := &run{program: p, params: params, order: order, progress: progress}
	result, err := r.execute(ctx)
	if err != nil && ctx.Err() == nil && errors.Is(err, allreduce.ErrPeerLost) {
		err = &runner.Error{Class: runner.ClassPeerLost, Retryable: true, Message: err.Error()}
	}
	return result, err
}

// run holds one rank's state while it executes an order.
type run struct {
	*program
	params
	order    runner.Order
	progress runner.Progress

	group   *allreduce.Group
	reducer *reducer // wraps group for the sampler

	imageFrame         []float32        // the input image as a frame, or nil
	prior              []bank.Weighted  // the candidate clips for the prompt, with their weights
	neighborSampler    *sampler.Sampler // the sampler of the previous rank, whose steps this rank verifies; nil if it verifies none
	lastGoodStep       int              // the last step that passed verification
	firstNonFiniteStep int              // the first step with non-finite values, or 0
}

// frameRange returns the first frame and the number of frames that a rank owns.
func (r *run) frameRange(rank int) (first, frames int) {
	first = rank * r.Frames / r.order.World
	return first, (rank+1)*r.Frames/r.order.World - first
}

// execute runs all stages of the order, from joining the other ranks to writing the video.
func (r *run) execute(ctx context.Context) (result runner.Result, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.progress.Stage(runner.StageLoad)
	if err := r.injectFaults(ctx, 0); err != nil {
		return runner.Result{}, err
	}
	if err := r.join(ctx); err != nil {
		return runner.Result{}, err
	}
	defer func() {
		if err != nil {
			r.group.Abandon(err)
		}
		r.group.Leave()
	}()
	state, err := r.restore()
	if err != nil {
		return runner.Result{}, err
	}
	r.progress.Stage(runner.StageEncodeText)
	r.sendNotices()
	s, err := r.prepareSampler(ctx)
	if err != nil {
		return runner.Result{}, err
	}
	r.progress.Stage(runner.StageDenoise)
	if state == nil {
		state = s.Start()
	}
	if err := r.denoise(ctx, s, state); err != nil {
		return runner.Result{}, err
	}
	return r.finish(ctx, state)
}

// join connects this rank to the other ranks of the attempt.
func (r *run) join(ctx context.Context) (err error) {
	r.group, err = allreduce.Join(ctx, allreduce.Config{
		Addr:        net.JoinHostPort(r.order.Env["MASTER_ADDR"], r.order.Env["MASTER_PORT"]),
		Gang:        r.order.Gang,
		Attempt:     r.order.Number,
		Rank:        r.order.Rank,
		World:       r.order.World,
		Model:       modelDigest,
		JoinTimeout: r.joinTimeout,
		OpTimeout:   r.peerTimeout,
	})
	r.reducer = &reducer{group: r.group}
	return err
}

// prepareSampler selects and weights the candidate clips from the prompt and any input image. It renders this rank's
// frames of those clips, and returns a sampler for them.
func (r *run) prepareSampler(ctx context.Context) (*sampler.Sampler, error) {
	if err := r.loadImage(ctx); err != nil {
		return nil, err
	}
	query := bank.Parse(r.Prompt, r.NegativePrompt)
	query.ImageColors = bank.ColorsOf(r.imageFrame)
	if len(query.Unknown) > 0 && r.order.Rank == 0 {
		// Log only the count, because a node's logs outlive a deleted video, and must not reveal its prompt.
		r.log.Printf("gang %s: unknown prompt words ignored: %d", r.order.Gang, len(query.Unknown))
	}
	r.prior = query.Select(r.Seed, r.Clips)
	if r.VerifyEvery > 0 && r.order.World > 1 {
		first, frames := r.frameRange(r.rankBefore(1))
		neighbor, err := r.samplerFor(ctx, first, frames)
		if err != nil {
			return nil, err
		}
		r.neighborSampler = neighbor
	}
	first, frames := r.frameRange(r.order.Rank)
	return r.samplerFor(ctx, first, frames)
}

// samplerFor returns a sampler for a range of frames.
func (r *run) samplerFor(ctx context.Context, first, frames int) (*sampler.Sampler, error) {
	s := &sampler.Sampler{
		Run:     r.params.fingerprint(r.modelIdentity()),
		Solver:  r.Sampler,
		Eta:     r.Eta,
		Seed:    r.Seed,
		Sigmas:  sampler.Schedule(r.Steps),
		First:   first,
		Reducer: r.reducer,
	}
	for _, c := range r.prior {
		s.LogPrior = append(s.LogPrior, c.LogPrior)
	}
	for f := first; f < first+frames; f++ {
		renderer := bank.NewRenderer(f, r.Frames)
		var drawn [][]float32
		for _, c := range r.prior {
			if err := r.interrupted(ctx); err != nil {
				return nil, err
			}
			clip := renderer.Draw(c.Clip)
			r.blendImage(clip, f)
			drawn = append(drawn, clip)
		}
		s.Clips = append(s.Clips, drawn)
	}
	return s, nil
}

// interrupted returns the reason why the run cannot continue, or nil.
func (r *run) interrupted(ctx context.Context) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return r.group.Err()
}

// finish gathers the frames on rank 0, which writes the files.
func (r *run) finish(ctx context.Context, state *sampler.State) (runner.Result, error) {
	r.progress.Stage(runner.StageDecode)
	var block []byte
	for _, frame := range state.Latents {
		if r.selects(r.Black) {
			frame = slices.Repeat([]float32{-1}, len(frame))
		}
		block = sampler.AppendFrame(block, frame)
	}
	blocks, err := r.group.Gather(ctx, block)
	if err != nil || r.order.Rank != 0 {
		return runner.Result{}, err
	}
	r.group.Leave()
	const values = bank.Width * bank.Height * bank.Channels
	stream := video.Stream{Width: r.Width, Height: r.Height, FPS: r.FPS}
	for _, block := range blocks {
		for ; len(block) >= 4*values; block = block[4*values:] {
			stream.Frames = append(stream.Frames, video.Frame{Width: bank.Width, Height: bank.Height, Pixels: sampler.DecodeFrame(block[:4*values])})
		}
	}
	if len(stream.Frames) != r.Frames {
		return runner.Result{}, fmt.Errorf("gather the clip: got %d frames of %d", len(stream.Frames), r.Frames)
	}
	r.progress.Stage(runner.StageWrite)
	artifact, err := video.Write(ctx, r.order.OutputDir, stream)
	if err != nil {
		if ctx.Err() != nil {
			return runner.Result{}, context.Cause(ctx)
		}
		return runner.Result{}, &runner.Error{Class: classWrite, Retryable: true, Message: err.Error()}
	}
	return runner.Result{Path: artifact.Path, Thumbnail: artifact.Thumbnail, ContentType: artifact.ContentType}, nil
}
