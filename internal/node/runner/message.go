package runner

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
)

const (
	// Protocol is the protocol version that this package implements.
	Protocol = 1

	// MaxLine is the longest message, in bytes, with its newline.
	MaxLine = 1 << 20
)

// ErrProtocol is wrapped by every error about invalid input from a peer: a line that is too long or is not a JSON
// object, an unknown type, or a field out of range. The connection is unusable afterwards.
var ErrProtocol = errors.New("runner protocol violated")

// Message is one line of the protocol.
type Message interface {
	// Type is the value of the line's "type".
	Type() string
	validate() error
}

// Receiver is the side to which a message is addressed. Decoding needs it, because the message type "checkpoint" has
// a different meaning on each side.
type Receiver int

const (
	ToRunner Receiver = iota // orders, from the keeper
	ToKeeper                 // reports, from the runner
)

func (r Receiver) String() string {
	if r == ToRunner {
		return "runner"
	}
	return "keeper"
}

// Attempt identifies one run of one gang.
type Attempt struct {
	Gang   string `json:"gang"`
	Number int    `json:"attempt"` // starts at 1
}

func (a Attempt) validate() error {
	if a.Gang == "" {
		return errors.New(`"gang" is empty`)
	}
	if a.Number < 1 {
		return fmt.Errorf(`"attempt" is %d, want 1 or more`, a.Number)
	}
	return nil
}

// Order is the "run" message. It tells the runner to execute one attempt as the given rank.
type Order struct {
	Attempt
	Rank  int      `json:"rank"`
	World int      `json:"world"`
	Peers []string `json:"peers"` // host of each rank, in rank order

	// Env holds RANK, WORLD_SIZE, GROUP_RANK, MASTER_ADDR and MASTER_PORT, as torchrun sets them.
	Env map[string]string `json:"env"`

	Params json.RawMessage   `json:"params,omitempty"` // a JSON object: the gang's params
	Inputs map[string]string `json:"inputs,omitempty"` // paths of the input files that accompany the params, by name
	Resume *Resume           `json:"resume"`           // nil: start from the beginning

	OutputDir     string `json:"output_dir"`     // where artifacts go
	CheckpointDir string `json:"checkpoint_dir"` // where checkpoint shards go

	// Warnings is always set. Runners that follow release 0.5's protocol send no Warning without it.
	Warnings bool `json:"warnings,omitempty"`
}

// Resume is the gang checkpoint to resume from.
type Resume struct {
	Step   int     `json:"step"` // number of steps completed at the checkpoint
	Shards []Shard `json:"shards"`
}

// Shard is one rank's part of a gang checkpoint.
type Shard struct {
	Rank   int    `json:"rank"`
	Path   string `json:"path"`
	SHA256 string `json:"sha256"` // lower-case hex
	Bytes  int64  `json:"bytes"`
}

// CheckpointOrder is the keeper's "checkpoint" message. It tells the rank to write a shard once AtStep steps are
// complete. All ranks get the same step, which none of them should have reached yet. A newer order for the attempt
// replaces an older one.
type CheckpointOrder struct {
	Attempt
	AtStep int `json:"at_step"`

	// Hold pauses the rank after AtStep, even if that is the last step. The rank waits until it is cancelled, or
	// until a newer order no longer holds it at that step.
	Hold bool `json:"hold,omitempty"`
}

// Cancel ends an attempt as soon as possible, without waiting for the end of a step.
type Cancel struct {
	Attempt
}

// Drain tells the runner to exit after its current run.
type Drain struct{}

// Hello is the runner's first message, sent as soon as it is connected.
type Hello struct {
	Protocol    int    `json:"protocol"`
	ModelDigest string `json:"model_digest"` // empty if it is known only after loading
	LocalRank   int    `json:"local_rank"`
	PID         int    `json:"pid"`

	// Parking accepts the offer in EnvParking: the runner waits for Load. All ranks of a lane must agree.
	Parking bool `json:"parking,omitempty"`
}

// Ready reports that the weights are loaded. Its digest takes precedence over the one in Hello.
type Ready struct {
	ModelDigest  string         `json:"model_digest"`
	ResumeShards ShardSelection `json:"resume_shards,omitempty"`

	// ID is the ID in the Wake that this message answers, or 0 without parking.
	ID int `json:"id,omitempty"`

	// StartupMillis is how long a run may be unable to stop before its first step, as while NCCL
	// connects. The keeper waits that much longer for the answer to a cancel.
	StartupMillis float64 `json:"startup_ms,omitempty"`
}

// ShardSelection declares which shards a runner reads when it resumes. The keeper downloads
// only those. An empty or unknown value means AllShards.
type ShardSelection string

const (
	// AllShards gives every node the shards of all ranks.
	AllShards ShardSelection = "all"
	// OwnShards gives a node the shards of its own ranks, or all if the world size has changed.
	OwnShards ShardSelection = "own"
	// AnyShard gives a node one shard. It suits state that is the same on all ranks.
	AnyShard ShardSelection = "any"
)

// The standard stages of a run, in order. A program may define others.
const (
	StageLoad       = "load"
	StageEncodeText = "encode_text"
	StageDenoise    = "denoise"
	StageDecode     = "decode"
	StageWrite      = "write"
)

// Stage reports that a stage of the run has started.
type Stage struct {
	Attempt
	Stage string `json:"stage"`
}

// Step reports that step I of N is complete, where 1 <= I <= N.
type Step struct {
	Attempt
	I      int     `json:"i"`
	N      int     `json:"n"`
	Millis float64 `json:"ms"`     // the rank's time on the step, excluding waits for peers if it can measure them
	CRC    uint32  `json:"crc"`    // checksum of the ranks' reduced data; equal on all ranks
	Finite bool    `json:"finite"` // no NaN and no infinity in this rank's state
}

// Checkpoint reports that this rank's shard of the state after I steps is durable in a local file. The keeper removes
// the file when it no longer needs it.
//
// An empty Path means that the rank has no shard for the newest order. Either it had already completed AtStep steps
// when the order arrived, or it could not write the file. I is then the number of steps it has completed, and the
// keeper should order a later step. A response whose I is below AtStep belongs to an older order.
type Checkpoint struct {
	Attempt
	I      int    `json:"i"`
	Path   string `json:"path,omitempty"`
	SHA256 string `json:"sha256,omitempty"` // lower-case hex
	Bytes  int64  `json:"bytes,omitempty"`
}

// Result reports that a run succeeded. Only a rank that wrote an artifact sets Path.
type Result struct {
	Attempt
	Path        string `json:"path,omitempty"`
	Thumbnail   string `json:"thumbnail,omitempty"`
	ContentType string `json:"content_type,omitempty"` // media type of the file at Path

	// Retire means that the process must not serve another run. The keeper closes the lane once this run has ended.
	Retire bool `json:"retire,omitempty"`
}

// Failure is the "error" message. It reports that a run failed or, if it names no gang, that loading failed.
type Failure struct {
	Attempt
	Error
	Retire bool `json:"retire,omitempty"` // has the same meaning as Result.Retire
}

func (Order) Type() string           { return "run" }
func (CheckpointOrder) Type() string { return "checkpoint" }
func (Cancel) Type() string          { return "cancel" }
func (Drain) Type() string           { return "drain" }
func (Hello) Type() string           { return "hello" }
func (Ready) Type() string           { return "ready" }
func (Stage) Type() string           { return "stage" }
func (Step) Type() string            { return "step" }
func (Checkpoint) Type() string      { return "checkpoint" }
func (Result) Type() string          { return "result" }
func (Failure) Type() string         { return "error" }

// Encode returns the message's line, including the newline. It fails with ErrProtocol for a message that Decode would reject.
func Encode(m Message) ([]byte, error) {
	if err := m.validate(); err != nil {
		return nil, fmt.Errorf("encode %s: %w: %w", m.Type(), ErrProtocol, err)
	}
	body, err := json.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w: %w", m.Type(), ErrProtocol, err)
	}
	var line bytes.Buffer
	fmt.Fprintf(&line, `{"type":%q`, m.Type())
	if len(body) > len("{}") {
		line.WriteByte(',')
	}
	line.Write(body[1:])
	line.WriteByte('\n')
	if line.Len() > MaxLine {
		return nil, fmt.Errorf("encode %s: %w: the line has %d bytes, at most %d are allowed", m.Type(), ErrProtocol, line.Len(), MaxLine)
	}
	return line.Bytes(), nil
}

// Decode reads one line addressed to the given side. The message is a value, never a pointer. Every error wraps
// ErrProtocol.
func Decode(to Receiver, line []byte) (Message, error) {
	if len(line) > MaxLine {
		return nil, fmt.Errorf("decode a message to the %s: %w: the line has %d bytes, at most %d are allowed", to, ErrProtocol, len(line), MaxLine)
	}
	var head struct {
		Type string `json:"type"`
	}
	if err := json.Unmarshal(line, &head); err != nil {
		return nil, fmt.Errorf("decode a message to the %s: %w: %w", to, ErrProtocol, err)
	}
	decode, known := decoders[to][head.Type]
	if !known {
		return nil, fmt.Errorf("decode a message to the %s: %w: unknown type %q", to, ErrProtocol, head.Type)
	}
	m, err := decode(line)
	if err != nil {
		return nil, fmt.Errorf("decode %s: %w: %w", head.Type, ErrProtocol, err)
	}
	return m, nil
}

var decoders = map[Receiver]map[string]func([]byte) (Message, error){
	ToRunner: {
		Order{}.Type():           decodeAs[Order],
		CheckpointOrder{}.Type(): decodeAs[CheckpointOrder],
		Cancel{}.Type():          decodeAs[Cancel],
		Drain{}.Type():           decodeAs[Drain],
		Load{}.Type():            decodeAs[Load],
		Wake{}.Type():            decodeAs[Wake],
		Evict{}.Type():           decodeAs[Evict],
	},
	ToKeeper: {
		Hello{}.Type():      decodeAs[Hello],
		Ready{}.Type():      decodeAs[Ready],
		Stage{}.Type():      decodeAs[Stage],
		Step{}.Type():       decodeAs[Step],
		Checkpoint{}.Type(): decodeAs[Checkpoint],
		Result{}.Type():     decodeAs[Result],
		Failure{}.Type():    decodeAs[Failure],
		Warning{}.Type():    decodeAs[Warning],
		Loaded{}.Type():     decodeAs[Loaded],
		Evicted{}.Type():    decodeAs[Evicted],
		ModelError{}.Type(): decodeAs[ModelError],
	},
}

func decodeAs[M Message](line []byte) (Message, error) {
	var m M
	if err := json.Unmarshal(line, &m); err != nil {
		return nil, err
	}
	return m, m.validate()
}
