package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/node/runner"
)

// standalone renders one video without a keeper, with all ranks in this process.
type standalone struct {
	prompt    string
	params    string
	seed      uint64
	worldSize int
	imagePath string
	outputDir string
}

func (s *standalone) registerFlags(flags *flag.FlagSet) {
	flags.StringVar(&s.prompt, "prompt", "", "standalone: the prompt `text`")
	flags.StringVar(&s.params, "params", "", "standalone: params as a JSON `object`; -prompt and -seed take precedence")
	flags.Uint64Var(&s.seed, "seed", 0, "standalone: the random seed")
	flags.StringVar(&s.imagePath, "image", "", "standalone: the `image` for the first frame")
	flags.IntVar(&s.worldSize, "world", 1, "standalone: the number of ranks")
	flags.StringVar(&s.outputDir, "out", ".", "standalone: the output `directory`")
}

// isRequested reports whether the flags ask for a standalone run.
func (s *standalone) isRequested() bool { return s.prompt != "" || s.params != "" }

// run renders the video, and returns the process's exit code.
func (s *standalone) run(ctx context.Context, p *program) int {
	orders, err := s.orders()
	if err != nil {
		p.log.Print(err)
		return 2
	}
	started := time.Now()
	if _, err := p.Load(ctx); err != nil {
		p.log.Print(err)
		return 1
	}
	result, err := runAllRanks(ctx, p, orders, os.Stderr)
	if err != nil {
		p.log.Print(err)
		return 1
	}
	fmt.Printf("video: %s\nthumbnail: %s\ntime: %v\n", result.Path, result.Thumbnail, time.Since(started).Round(time.Millisecond))
	return 0
}

// orders returns the orders that the keepers of a gang would send.
func (s *standalone) orders() ([]runner.Order, error) {
	if s.worldSize < 1 || s.worldSize > maxFrames {
		return nil, fmt.Errorf("-world is %d, want 1 to %d", s.worldSize, maxFrames)
	}
	object := map[string]any{"seed": s.seed}
	if s.params != "" {
		if err := json.Unmarshal([]byte(s.params), &object); err != nil {
			return nil, fmt.Errorf("-params: %w", err)
		}
	}
	if s.prompt != "" {
		object["prompt"] = s.prompt
	}
	if s.seed != 0 {
		object["seed"] = s.seed
	}
	params, err := json.Marshal(object)
	if err != nil {
		return nil, fmt.Errorf("-params: %w", err)
	}
	orders, err := ordersFor(runner.Attempt{Gang: "by-hand", Number: 1}, s.worldSize, params, s.outputDir)
	for rank := range orders {
		if s.imagePath != "" {
			orders[rank].Inputs = map[string]string{inputImage: s.imagePath}
		}
	}
	return orders, err
}

// ordersFor returns the orders of a gang whose ranks all run on this machine.
func ordersFor(attempt runner.Attempt, worldSize int, params json.RawMessage, dir string) ([]runner.Order, error) {
	port, err := freePort()
	if err != nil {
		return nil, fmt.Errorf("find a port for the ranks: %w", err)
	}
	peers := make([]string, worldSize)
	for i := range peers {
		peers[i] = "127.0.0.1"
	}
	orders := make([]runner.Order, worldSize)
	for rank := range orders {
		orders[rank] = runner.Order{
			Attempt: attempt, Rank: rank, World: worldSize, Peers: peers, Params: params,
			Env: map[string]string{
				"RANK": strconv.Itoa(rank), "WORLD_SIZE": strconv.Itoa(worldSize), "GROUP_RANK": "0",
				"MASTER_ADDR": peers[0], "MASTER_PORT": strconv.Itoa(port),
			},
			OutputDir: dir, CheckpointDir: filepath.Join(dir, "checkpoints"),
		}
	}
	return orders, nil
}

func freePort() (int, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer l.Close()
	return l.Addr().(*net.TCPAddr).Port, nil
}

// runAllRanks executes all orders of a gang concurrently, and returns rank 0's result.
func runAllRanks(ctx context.Context, p *program, orders []runner.Order, out io.Writer) (runner.Result, error) {
	group, ctx := errgroup.WithContext(ctx)
	var rank0Result runner.Result
	for rank, order := range orders {
		group.Go(func() error {
			progress := &printedProgress{out: io.Discard}
			if rank == 0 {
				progress.out = out
			}
			result, err := p.Run(ctx, order, progress)
			if rank == 0 {
				rank0Result = result
			}
			return err
		})
	}
	err := group.Wait()
	return rank0Result, err
}

// printedProgress prints progress for a human reader.
type printedProgress struct{ out io.Writer }

func (p *printedProgress) Stage(stage string) { fmt.Fprintln(p.out, stage) }

func (p *printedProgress) Step(s runner.Step) {
	fmt.Fprintf(p.out, "step %d of %d, %.0f ms, crc %08x\n", s.I, s.N, s.Millis, s.CRC)
}

func (p *printedProgress) Warn(_, message string) { fmt.Fprintln(p.out, "warning:", message) }

// Save writes nothing, because a standalone run has no keeper to order checkpoints.
func (p *printedProgress) Save(ctx context.Context, _ int, _ func() []byte) error {
	return context.Cause(ctx)
}
