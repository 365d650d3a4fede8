package gang

import (
	"bytes"
	"encoding/base32"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// SchemaVersion is written into every record. A record with a higher version is refused, so that an old gangd does
// not misread what a newer one wrote.
const SchemaVersion = 1

// maxGangVersion is the highest version of a gang's record that can be read. Releases 0.2 to 0.5
// gave some gangs version 2 or 3, in the same format, so a change of that format needs version 4.
const maxGangVersion = 3

// LinkService is the name of the Consul service through which nodes find the agents.
const LinkService = "gangd-link"

// ErrNewerSchema is wrapped if a record has a higher schema version than this gangd supports. Such a record is not
// corrupt, and must be kept.
var ErrLaterSchema = errors.New("written by a newer gangd: upgrade this agent")

// ID identifies a gang. It is the gang's name, a dash, and a unique suffix of eight characters, such as "sea-k3v9qd2m".
type ID string

// LaneID identifies a lane. It is derived from the gang, attempt and member for which the lane was opened, so opening
// a lane is idempotent.
type LaneID string

// Fence identifies a leader's term. It is the cluster's epoch, and Consul's ModifyIndex of the write that acquired
// the lock. Every write and order carries it, so that those of a deposed leader can be rejected.
type Fence struct {
	Epoch uint64 `json:"epoch"`
	Index uint64 `json:"index"`
}

// Before reports whether f is an earlier term than g.
func (f Fence) Before(g Fence) bool {
	return f.Epoch < g.Epoch || f.Epoch == g.Epoch && f.Index < g.Index
}

func (f Fence) String() string { return fmt.Sprintf("%d.%d", f.Epoch, f.Index) }

// Member is the part of a gang on one node.
type Member struct {
	// Node is Nomad's node ID.
	Node string `json:"node"`
	// GPUs are indexes on the node, in rank order.
	GPUs []int  `json:"gpus"`
	Lane LaneID `json:"lane,omitempty"`
}

// Placement lists the members in rank order; member 0 leads.
type Placement []Member

// GPUs returns the number of GPUs of all members.
func (p Placement) GPUs() int {
	n := 0
	for _, m := range p {
		n += len(m.GPUs)
	}
	return n
}

// Artifact is a durable object in the blob store.
type Artifact struct {
	Key         string `json:"key"`
	SHA256      string `json:"sha256"`
	Bytes       int64  `json:"bytes"`
	ContentType string `json:"type,omitempty"`
}

// ArtifactPrefix is the blob store prefix of the results of all gangs.
const ArtifactPrefix = "artifacts/"

// ResultPrefix returns the blob store prefix of one gang's results.
func ResultPrefix(id ID) string { return ArtifactPrefix + string(id) + "/" }

var contentRule = regexp.MustCompile(`^([0-9a-f]{64})(\.[a-z0-9]{1,10})?$`)

// IsResultOf reports whether the artifact is stored under the gang's ResultPrefix, and is named after its SHA-256.
func (a *Artifact) IsResultOf(id ID) bool {
	name, found := strings.CutPrefix(a.Key, ResultPrefix(id))
	m := contentRule.FindStringSubmatch(name)
	return found && m != nil && m[1] == a.SHA256
}

// Times holds the timestamps of the current attempt, in Unix milliseconds. A phase that the attempt has not reached
// is 0. `gangd status ID` shows them as the phases of the start.
type Times struct {
	// Queued is when the gang was requeued, or when its backoff after a failure ends. It is 0 in a first attempt that
	// has waited since the gang was accepted.
	Queued     int64 `json:"queued,omitempty"`
	Decided    int64 `json:"decided,omitempty"`
	Dispatched int64 `json:"dispatched,omitempty"`
	Allocated  int64 `json:"allocated,omitempty"`
	Admitted   int64 `json:"admitted,omitempty"`
	Ready      int64 `json:"ready,omitempty"`
	Started    int64 `json:"started,omitempty"`
	// Stepped is when a rank reported its first step.
	Stepped int64 `json:"stepped,omitempty"`
	Ended   int64 `json:"ended,omitempty"`
	// Resumed is when the attempt's last pause ended, and PausedMillis the duration of all its pauses.
	Resumed      int64 `json:"resumed,omitempty"`
	PausedMillis int64 `json:"paused_ms,omitempty"`
}

// Record is the mutable state of a gang, stored in Consul under gangs/<id>. The specification is stored separately.
// Copies of a record share its slices, so methods replace a slice instead of changing it.
type Record struct {
	Version int   `json:"v"`
	ID      ID    `json:"id"`
	State   State `json:"state"`
	// Seq orders gangs by acceptance, and is unique. It does not change when the gang is requeued.
	Seq uint64 `json:"seq"`
	// Order replaces Seq as the gang's place among the gangs of its tenant and tier, if a user has reordered it.
	// Otherwise it is 0.
	Order uint64 `json:"order,omitempty"`
	// Held is set while a user or an operator keeps the gang from starting.
	Held bool `json:"held,omitempty"`
	// LostWriters are lost lanes that delay the gang's restart.
	LostWriters []LostWriter `json:"unfenced,omitempty"`
	// OperatorHold is set with Held if only an operator may release the gang.
	OperatorHold bool   `json:"operator_hold,omitempty"`
	Tenant       string `json:"tenant"`
	Tier         string `json:"tier"`
	Template     string `json:"tmpl"`
	GPUs         int    `json:"gpus"`
	PerNode      int    `json:"per_node"`
	// Accepted is in Unix milliseconds.
	Accepted int64 `json:"accepted"`
	// Attempt is the number of the current attempt. It is 0 until the gang is first placed.
	Attempt int `json:"attempt,omitempty"`
	// Fence is the leader's term that placed the current attempt.
	Fence   Fence     `json:"fence,omitzero"`
	Members Placement `json:"members,omitempty"`
	// Avoid names nodes on which a recent attempt failed. Avoidance has the details.
	Avoid     []string    `json:"avoid,omitempty"`
	Avoidance []Avoidance `json:"avoidance,omitempty"`
	// BackoffUntil is when a queued gang may be scheduled again, in Unix milliseconds. It is 0 without a backoff.
	RestUntil int64 `json:"rest_until_ms,omitempty"`
	// Failures counts the consecutive failures without progress, against the specification's InfraRetries.
	Failures int `json:"failures,omitempty"`
	// FailedAtStep is the step of the checkpoint that was newest at the latest failure.
	FailedAtStep int `json:"failed_at_step,omitempty"`
	// RunMillis is the run time of all ended attempts.
	RunMillis int64 `json:"run_ms,omitempty"`
	// GPUMillis is the GPU time of all its lanes that was charged to its tenant.
	GPUMillis int64 `json:"gpu_ms,omitempty"`
	// Utilization is the part of that time that has samples.
	Utilization Utilization `json:"utilization,omitzero"`
	// FixedSize is set if the runner can resume only at the size at which it saved.
	Rigid bool `json:"rigid,omitempty"`
	// Guaranteed is set if the current attempt started under a tier's min_share or within a guarantee.
	Owed bool `json:"owed,omitempty"`
	// Why is the human-readable cause of the current state. It is empty in an undisturbed run. The reason for which
	// an attempt ended stays until the gang ends.
	Why   string `json:"why,omitempty"`
	Times Times  `json:"times,omitzero"`
	// Saved are the committed checkpoints, newest first. A new checkpoint causes no write of its own: it is written
	// with the record's next change, at the latest when the attempt stops.
	Saved []Saved `json:"saved,omitempty"`
	// Local are the saves that nodes have yet to upload, the newest first. All are newer than Saved.
	Local []LocalSave `json:"local,omitempty"`
	// Home are the IDs of the nodes on which the gang last had its checkpoint directories, by member.
	Home []string `json:"home,omitempty"`
	// SaveSeconds is the measured time from an order to stop until the attempt can end.
	SaveSeconds int `json:"save_s,omitempty"`
	// WriteMillis is how long a plain program took to answer a request to save, and UploadSeconds how long its last upload took.
	WriteMillis   int64 `json:"write_ms,omitempty"`
	UploadSeconds int   `json:"upload_s,omitempty"`
	// Rejected are intact checkpoints that an attempt refused. They stay in the blob store.
	Rejected []Rejection `json:"rejected,omitempty"`
	// Unlisted is an attempt that may have committed checkpoints which Saved lacks, or 0. The leader finds them by
	// listing the blob store.
	Unlisted int `json:"unlisted,omitempty"`
	// HasCheckpointData is set if the blob store may hold checkpoint data of the gang, other than Final.
	Saves bool `json:"saves,omitempty"`
	// RetainedUntil is when the checkpoints of an ended gang expire, in Unix milliseconds, or 0 if they are
	// kept as long as the gang.
	RetainedUntil int64 `json:"retained_until_ms,omitempty"`
	// FinalMembers have stored a part of the attempt's final checkpoint. Final replaces them when the result is published.
	FinalMembers []int            `json:"final_members,omitempty"`
	Final        *FinalCheckpoint `json:"final_checkpoint,omitempty"`
	// CheckpointError says why the latest save or restore failed. A successful save clears it.
	CheckpointError string `json:"checkpoint_error,omitempty"`
	// CheckpointWarning says why a resume may be incomplete although saves succeed.
	CheckpointWarning string `json:"checkpoint_warning,omitempty"`
	// PreemptionWarning reports the first preemption that destroyed much work, with the remedies. It never changes.
	PreemptionWarning string `json:"preemption_warning,omitempty"`
	// RootVersion is nonzero if the gang's checkpoints can have been written only by templates without a user, which
	// run no tenant's code. It is the version of the gang's template for which this has been verified.
	RootVersion uint64 `json:"root_version,omitempty"`
	// FatalSignals has bit N set if the checkpoint signal N has killed a rank. It is not sent again.
	FatalSignals uint64 `json:"fatal_signals,omitempty"`
	// Attempts are the most recent attempts that have ended, oldest first.
	Attempts []Attempt `json:"attempts,omitempty"`
	// Artifact and Thumbnail are the result, once it is durable.
	Artifact  *Artifact `json:"artifact,omitempty"`
	Thumbnail *Artifact `json:"thumbnail,omitempty"`
	// Outputs are the output directories, by member.
	Outputs []Output `json:"outputs,omitempty"`
	// MoreOutput is set if the output also has the files of earlier attempts or further members, which only the blob store lists.
	MoreOutput bool `json:"more_output,omitempty"`
	// Exited lists the members of the attempt whose program has succeeded, with protocol "none". Uploading lists the
	// exited members whose nodes are uploading files. Both are cleared when the attempt's outcome is final.
	Exited    []int `json:"exited,omitempty"`
	Uploading []int `json:"uploading,omitempty"`
	// SeenRunning is a recent time at which the gang was running and not paused, in Unix milliseconds. It is set only
	// for a gang that can be paused.
	SeenRunning int64 `json:"seen_running,omitempty"`
	// OutputWarning says why the output may be incomplete or wrong, whichever member wrote it.
	OutputWarning string `json:"output_warning,omitempty"`
	// Notices say which parts of the request the runner did not use.
	Notices []Notice `json:"notices,omitempty"`
	// Partial is the output of attempts that did not succeed, the newest first.
	Partial []PartialMember `json:"partial,omitempty"`
	// Array is nil unless the gang is an element of one.
	Array *ArrayElement `json:"array,omitempty"`
	// Blocked means that it is queued, but kept from the scheduler by a dependency or its array's limit.
	Blocked bool `json:"blocked,omitempty"`
	// Unblocked is when it stopped being blocked before its first attempt, in Unix milliseconds.
	Unblocked int64 `json:"unblocked_ms,omitempty"`
	// PendingStop is kept until the gang is requeued or ends, or the request is withdrawn.
	PendingStop PendingStop `json:"pending_stop,omitzero"`
	// StopError says why the latest such request got no last save. The next attempt clears it.
	StopError string `json:"stop_error,omitempty"`
	// Target is the terminal state that follows Stopping, once the gang's processes are gone.
	Target State `json:"target,omitempty"`
	// Unannounced is set with the terminal state if the tenant subscribes to endings, and cleared once the webhook
	// events are durable. In an array, only the element that ends last has it.
	Unannounced bool `json:"unannounced,omitempty"`
	// Redacted is set once the gang's video has been deleted, and its logs with it.
	Redacted bool `json:"redacted,omitempty"`
}

// Size returns the number of GPUs that the gang holds or, if it is not placed, that it requests. The two can differ
// for an elastic gang.
func (r *Record) Size() int {
	if len(r.Members) > 0 {
		return r.Members.GPUs()
	}
	return r.GPUs
}

// Lane is the state of a lane, stored in Consul under lanes/<node>/<id>.
type Lane struct {
	Version int       `json:"v"`
	ID      LaneID    `json:"id"`
	State   LaneState `json:"state"`
	Node    string    `json:"node"`
	// NodeName is the node's name when the lane was opened. It lets a new leader identify the lane's node before
	// Nomad responds.
	NodeName string `json:"node_name,omitempty"`
	// GPUs are indexes on the node, in rank order. UUIDs identify the same GPUs, in the same order.
	GPUs     []int    `json:"gpus"`
	UUIDs    []string `json:"uuids"`
	Template string   `json:"tmpl"`
	// RunAs, Profile and Need come from the gang that the lane was opened for. Releases before 0.4 stored no Need.
	RunAs   UnixUser `json:"run_as,omitempty"`
	Profile Profile  `json:"profile,omitempty"`
	Need    Need     `json:"need,omitzero"`
	// TemplateVersion is Nomad's JobModifyIndex of the template that the lane
	// was opened from.
	TemplateVersion uint64 `json:"tmpl_version,omitempty"`
	// Gang and Attempt are what the lane runs, or was opened for. They are empty while it is idle and unassigned.
	Gang    ID    `json:"gang,omitempty"`
	Attempt int   `json:"attempt,omitempty"`
	Member  int   `json:"member"`
	Fence   Fence `json:"fence,omitzero"`
	// Job is the ID of the lane's parameterized job in Nomad, which is pinned to its node.
	Job string `json:"job"`
	// Allocation is the ID of the admitted allocation. It is empty until one is admitted.
	Allocation string `json:"alloc,omitempty"`
	// Admitted is true once its keeper has connected. It is false in a record that replaces a damaged one.
	Admitted bool `json:"autonomous,omitempty"`
	// WritesVolume is true if its keeper pauses or kills its ranks after LostAfterMillis without the leader.
	WritesVolume bool `json:"writes_volume,omitempty"`
	// LocalHost is true if the keeper found no writable network file system on its host.
	LocalHost bool `json:"local_host,omitempty"`
	// DelaysDrain is true if it has closed, and its allocation keeps a drain waiting for the node's uploads.
	DelaysDrain bool `json:"delays_drain,omitempty"`
	// LostAfterMillis is the lost_after of its gang, fixed for the attempt because the keeper has it too.
	LostAfterMillis int64 `json:"lost_after_ms,omitempty"`
	// Tenant is charged for the lane's GPUs from Held, in Unix milliseconds, until they are free. Charged is set once
	// that usage is in the ledger.
	Tenant  string `json:"tenant,omitempty"`
	Held    int64  `json:"held,omitempty"`
	Charged bool   `json:"charged,omitempty"`
	// Utilization is what was measured since Held. It is charged with the time.
	Utilization Utilization `json:"utilization,omitzero"`
	// GPUHourPrice is the price of one of its GPUs as of Held.
	GPUHourPrice float64 `json:"gpu_hour_price,omitempty"`
	// Pins is the Pins.Key of the versions that it holds.
	Pins string `json:"pins,omitempty"`
	// Together is set if its template has load_together.
	Together LoadedTogether `json:"together,omitzero"`
	// ParkBytes is the host RAM in which it may keep models.
	ParkBytes int64 `json:"park_bytes,omitempty"`
	// Switched is true once it has been ordered to switch models. From then on, Model and Pins are
	// what it was last ordered to activate, and only its keeper knows whether that has happened.
	Switched bool `json:"switched,omitempty"`
	// Model is the model that its runner has loaded, and Reuse says which gangs may reuse it. Both come from its last gang.
	Model string `json:"model,omitempty"`
	Reuse Reuse  `json:"reuse,omitempty"`
	Why   string `json:"why,omitempty"`
}

// NewID returns a gang's ID, given its name and the result of Unique.
func NewID(name string, unique [5]byte) ID { return ID(name + "-" + encodeID(unique[:])) }

// SeqStep is the minimum distance between the Seqs of two submitted gangs. A Seq is a time in microseconds.
const SeqStep = 1 << 10

// Unique maps a gang's Seq to five bytes that no other gang gets within 35 years.
//
// Random bytes would collide. After three months at 50,000 gangs an hour, the archive has a hundred million gangs.
// One new gang in ten thousand would then repeat the 40 bits of an archived gang, and be given its result.
func Unique(seq uint64) (out [5]byte) {
	// Multiplying by an odd factor permutes the numbers below 2^40, and spreads consecutive ones apart.
	const scatter = 0x9e3779b97f4a7c15
	var all [8]byte
	binary.BigEndian.PutUint64(all[:], seq/SeqStep*scatter)
	copy(out[:], all[3:])
	return out
}

// ParseID returns an error unless text is an ID that NewID can return for a valid name.
func ParseID(text string) (ID, error) {
	dash := len(text) - UniqueLen - 1
	if dash < 1 || text[dash] != '-' || !validName(text[:dash]) || !uniqueRule.MatchString(text[dash+1:]) {
		return "", fmt.Errorf("invalid gang ID %q: expected a form like sea-k3v9qd2m", text)
	}
	return ID(text), nil
}

// UniqueLen is the length of an ID's unique suffix.
const UniqueLen = 8

var uniqueRule = regexp.MustCompile(`^[0-9a-v]*$`)

func encodeID(b []byte) string {
	return strings.ToLower(base32.HexEncoding.WithPadding(base32.NoPadding).EncodeToString(b))
}

// Millis returns t in Unix milliseconds, the unit of times in records.
func Millis(t time.Time) int64 { return t.UnixMilli() }

// RecordKey returns the Consul key of a gang's record. Like all keys here, it is relative to gangd's prefix.
func RecordKey(id ID) string { return "gangs/" + string(id) }

// EpochKey is the Consul key of the cluster's epoch, which is a number. Writing it ends the current leader's term,
// and the next term has the new epoch.
const EpochKey = "epoch"

// SpecKey returns the Consul key of a gang's specification.
func SpecKey(id ID) string { return "specs/" + string(id) }

// LaneKey returns the Consul key of a lane's record.
func LaneKey(node string, id LaneID) string { return "lanes/" + node + "/" + string(id) }

// DecodeRecord reads a gang's record, and upgrades it if an earlier release wrote it. It fails as Decode does.
func DecodeRecord(key string, value []byte) (*Record, error) {
	r := new(Record)
	err := decode(key, value, r)
	r.Upgrade()
	return r, err
}

// DecodeLane reads a lane's record.
func DecodeLane(key string, value []byte) (*Lane, error) {
	l := new(Lane)
	err := decode(key, value, l)
	l.upgrade()
	return l, err
}

// DecodeSpec reads a gang's specification.
func DecodeSpec(key string, value []byte) (*Spec, error) {
	s := new(Spec)
	return s, decode(key, value, s)
}

func decode(key string, value []byte, into interface{ checkIntegrity(key string) error }) error {
	return Decode(key, value, into, into.checkIntegrity)
}

// Decode reads a stored record of any package. validate checks the decoded value for corruption.
//
// The schema version is read first, because a newer schema may have other field types. For a newer version, the error
// wraps ErrNewerSchema. Any other error means that the record is corrupt.
func Decode(key string, value []byte, into any, validate func(key string) error) error {
	if !bytes.HasPrefix(value, currentSchemaPrefix) {
		if err := checkVersion(key, value); err != nil {
			return err
		}
	}
	if err := json.Unmarshal(value, into); err != nil {
		return fmt.Errorf("read record %s: %w", key, err)
	}
	if err := validate(key); err != nil {
		return fmt.Errorf("read record %s: %w", key, err)
	}
	return nil
}

// currentSchemaPrefix starts every record that this release encodes. Testing for it saves parsing each record twice,
// which matters during a failover.
var currentSchemaPrefix = fmt.Appendf(nil, `{"v":%d,`, SchemaVersion)

func checkVersion(key string, value []byte) error {
	var head struct {
		Version int `json:"v"`
	}
	if err := json.Unmarshal(value, &head); err != nil {
		return fmt.Errorf("read record %s: %w", key, err)
	}
	supported := SchemaVersion
	if strings.HasPrefix(key, RecordKey("")) {
		supported = maxGangVersion
	}
	if head.Version > supported {
		return fmt.Errorf("read record %s: schema version %d is newer than the supported version %d: %w", key, head.Version, supported, ErrLaterSchema)
	}
	if head.Version < SchemaVersion {
		return fmt.Errorf("read record %s: invalid schema version %d", key, head.Version)
	}
	return nil
}

// checkIntegrity returns an error if the record is stored under another gang's key, or has values that no valid record has.
func (r *Record) checkIntegrity(key string) error {
	switch {
	case RecordKey(r.ID) != key:
		return fmt.Errorf("record belongs to gang %q", r.ID)
	case !transitions.has(r.State):
		return fmt.Errorf("invalid gang state %q", r.State)
	case r.Blocked && r.State != Queued:
		return fmt.Errorf("gang is %s but blocked", r.State)
	case r.Array != nil && (r.Array.ID.Element(r.Array.Index) != r.ID || r.Array.Size < 1):
		return fmt.Errorf("gang is not an element of array %q", r.Array.ID)
	case r.GPUs < 1 || r.GPUs > MaxGPUs:
		return fmt.Errorf("invalid gang size: %d GPUs", r.GPUs)
	case r.PerNode < 0 || r.PerNode > MaxGPUs:
		return fmt.Errorf("invalid member size: %d GPUs", r.PerNode)
	case r.PerNode > 0 && r.GPUs > r.PerNode && r.GPUs%r.PerNode != 0:
		return fmt.Errorf("%d GPUs cannot be divided into members of %d", r.GPUs, r.PerNode)
	case (r.State == Launching || r.State == Running) && len(r.Members) == 0:
		return fmt.Errorf("gang is %s but has no members", r.State)
	}
	for i, m := range r.Members {
		if err := checkGPUIndexes(m.GPUs); err != nil {
			return fmt.Errorf("member %d: %w", i, err)
		}
	}
	return nil
}

func (l *Lane) checkIntegrity(key string) error {
	switch {
	case LaneKey(l.Node, l.ID) != key:
		return fmt.Errorf("record belongs to lane %q on node %q", l.ID, l.Node)
	case !laneTransitions.has(l.State):
		return fmt.Errorf("invalid lane state %q", l.State)
	case l.Member < 0 || l.Member >= MaxGPUs:
		return fmt.Errorf("invalid member index %d", l.Member)
	}
	return checkGPUIndexes(l.GPUs)
}

func (s *Spec) checkIntegrity(string) error {
	if s.GPUs < 1 || s.GPUs > MaxGPUs || s.Template == "" {
		return fmt.Errorf("invalid lane: %d GPUs, template %q", s.GPUs, s.Template)
	}
	return s.Sound()
}

// maxGPUIndex is what cluster.Mask can hold.
const maxGPUIndex = 63

func checkGPUIndexes(gpus []int) error {
	if len(gpus) == 0 {
		return errors.New("no GPUs listed")
	}
	for _, i := range gpus {
		if i < 0 || i > maxGPUIndex {
			return fmt.Errorf("invalid GPU index %d", i)
		}
	}
	return nil
}

// Encode returns a record as it is stored in Consul. It panics if the value cannot be encoded as JSON, which is true
// of no record.
func Encode(record any) []byte {
	b, err := json.Marshal(record)
	if err != nil {
		panic(fmt.Sprintf("encode %T: %v", record, err))
	}
	return b
}

// Change is one write to the durable state.
type Change struct {
	// Key is below gangd's prefix.
	Key string
	// Value is nil to delete the key.
	Value []byte
	// Create makes the write fail if the key exists.
	Create bool
}

// Batch is a set of up to MaxBatch changes that are written atomically.
type Batch []Change

// MaxBatchBytes limits the total size of a batch's values. Consul accepts about 512 KiB in a transaction, and the
// values are sent as base64.
const MaxBatchBytes = 200 << 10

// MaxBatch limits the changes in a batch. Consul accepts 128 operations in a transaction, and some are needed to
// check the leader's term.
const MaxBatch = 100

// LanePrefix begins the ID of every job that gangd registers in Nomad.
const LanePrefix = "gangd."

// LaneJobID returns the ID of a lane's parameterized job in Nomad. It names the template, the node and the lane.
func LaneJobID(template, node string, lane LaneID) string {
	return LanePrefix + template + "." + node[:min(8, len(node))] + "." + string(lane)
}
