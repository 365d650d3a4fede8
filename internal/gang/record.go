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

// SchemaVersion is written into every record; a record of a later one is
// refused, so that an old gangd does not misread what a newer one wrote.
const SchemaVersion = 1

// maxGangVersion is the highest version of a gang's record that can be read. Releases 0.2 to 0.5
// gave some gangs version 2 or 3, in the same format, so a change of that format needs version 4.
const maxGangVersion = 3

// LinkService is the name under which agents register in Consul's catalog where nodes reach them.
const LinkService = "gangd-link"

// ErrLaterSchema is wrapped where a record is of a later schema than this gangd
// knows. It is whole, and a later gangd needs it.
var ErrLaterSchema = errors.New("written by a newer gangd: upgrade this agent")

// ID names a gang: its user's name for it, a dash, and eight characters that no other
// gang has, e.g. "sea-k3v9qd2m".
type ID string

// LaneID names a lane. It follows from the gang, attempt and member for which
// the lane was opened, so that opening it twice opens one.
type LaneID string

// Fence is a leader's term: the cluster's epoch, and Consul's ModifyIndex of
// the write that took the lock. Every write and order carries it.
type Fence struct {
	Epoch uint64 `json:"epoch"`
	Index uint64 `json:"index"`
}

// Before reports whether f is of an earlier term than g.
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

// ArtifactPrefix is where the results of all gangs lie, and ResultPrefix where those of one
// do, and nobody else's.
const ArtifactPrefix = "artifacts/"

func ResultPrefix(id ID) string { return ArtifactPrefix + string(id) + "/" }

var contentRule = regexp.MustCompile(`^([0-9a-f]{64})(\.[a-z0-9]{1,10})?$`)

// IsResultOf reports whether it lies among the results of a gang, under the name that its
// content gives it.
func (a *Artifact) IsResultOf(id ID) bool {
	name, of := strings.CutPrefix(a.Key, ResultPrefix(id))
	m := contentRule.FindStringSubmatch(name)
	return of && m != nil && m[1] == a.SHA256
}

// Times are the moments of the present attempt, in Unix milliseconds; 0 where
// it has not come that far. They are what `gangd status ID` shows as the parts
// of a start.
type Times struct {
	// Queued is when the gang was queued again, or will have rested after a
	// failure; 0 in a first attempt that has waited since it was accepted.
	Queued     int64 `json:"queued,omitempty"`
	Decided    int64 `json:"decided,omitempty"`
	Dispatched int64 `json:"dispatched,omitempty"`
	Allocated  int64 `json:"allocated,omitempty"`
	Admitted   int64 `json:"admitted,omitempty"`
	Ready      int64 `json:"ready,omitempty"`
	Started    int64 `json:"started,omitempty"`
	// Stepped is when a rank told of its first step.
	Stepped int64 `json:"stepped,omitempty"`
	Ended   int64 `json:"ended,omitempty"`
	// Resumed is when the attempt's last pause ended, and PausedMillis the duration of all its pauses.
	Resumed      int64 `json:"resumed,omitempty"`
	PausedMillis int64 `json:"paused_ms,omitempty"`
}

// Record is what Consul keeps of a gang under gangs/<id>.
type Record struct {
	Version int   `json:"v"`
	ID      ID    `json:"id"`
	State   State `json:"state"`
	// Seq orders gangs by acceptance and is unique; a gang that is queued again
	// keeps its own.
	Seq uint64 `json:"seq"`
	// Order is its place among the gangs of its tenant and tier where its user
	// moved it; 0 where that is Seq.
	Order uint64 `json:"order,omitempty"`
	// Held: its user does not want it to start.
	Held bool `json:"held,omitempty"`
	// LostWriters hold its restart.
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
	// Attempt counts from 1 once the gang was placed; 0 before.
	Attempt int `json:"attempt,omitempty"`
	// Fence is the term that decided the present attempt.
	Fence   Fence     `json:"fence,omitzero"`
	Members Placement `json:"members,omitempty"`
	// Avoid names nodes on which a recent attempt failed. Avoidance has the details.
	Avoid     []string    `json:"avoid,omitempty"`
	Avoidance []Avoidance `json:"avoidance,omitempty"`
	// RestUntil is when a gang that is queued is tried again, in milliseconds of
	// Unix time; 0 where it does not rest.
	RestUntil int64 `json:"rest_until_ms,omitempty"`
	// Failures counts the consecutive failures without progress, against the specification's InfraRetries.
	Failures int `json:"failures,omitempty"`
	// FailedAtStep is the step of the newest checkpoint at the last of them.
	FailedAtStep int `json:"failed_at_step,omitempty"`
	// RunMillis is the run time of all ended attempts.
	RunMillis int64 `json:"run_ms,omitempty"`
	// GPUMillis is the GPU time of all its lanes that was charged to its tenant.
	GPUMillis int64 `json:"gpu_ms,omitempty"`
	// Utilization is the part of that time that has samples.
	Utilization Utilization `json:"utilization,omitzero"`
	// Rigid: its runner cannot go on at another size than that at which it saved.
	Rigid bool `json:"rigid,omitempty"`
	// Owed: the present attempt started under a min_share or within a guarantee.
	Owed bool `json:"owed,omitempty"`
	// Why says in a sentence what led to the present state, where that is not
	// the ordinary way. What ended an attempt stays until the gang ends.
	Why   string `json:"why,omitempty"`
	Times Times  `json:"times,omitzero"`
	// Saved are the checkpoints that were committed, the newest first. They change
	// as the gang runs, and are written with what else changes: when it stops, at
	// the latest.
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
	// Unlisted is an attempt that may have committed checkpoints which Saved lacks, or 0.
	Unlisted int `json:"unlisted,omitempty"`
	// Saves: something of its checkpoints, other than Final, may lie in the blob store.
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
	// RootVersion is set if only templates without a user, which run no tenant's code, can have written its checkpoints.
	// It is the version of its template of which that is known.
	RootVersion uint64 `json:"root_version,omitempty"`
	// FatalSignals has bit N set if the checkpoint signal N has killed a rank. It is not sent again.
	FatalSignals uint64 `json:"fatal_signals,omitempty"`
	// Attempts are the last ones that have ended, the latest last.
	Attempts []Attempt `json:"attempts,omitempty"`
	// Artifact and Thumbnail are the result, once it is durable.
	Artifact  *Artifact `json:"artifact,omitempty"`
	Thumbnail *Artifact `json:"thumbnail,omitempty"`
	// Outputs are the output directories, by member.
	Outputs []Output `json:"outputs,omitempty"`
	// MoreOutput is set if the output also has the files of earlier attempts or further members, which only the blob store lists.
	MoreOutput bool `json:"more_output,omitempty"`
	// Exited are the members of the attempt whose ordinary program has succeeded. Uploading are those
	// of them whose nodes upload files. Both are cleared when the attempt's outcome is final.
	Exited    []int `json:"exited,omitempty"`
	Uploading []int `json:"uploading,omitempty"`
	// SeenRunning is a recent time at which a gang that can be paused was not, in Unix milliseconds.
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
	// Target is where a gang in Stopping goes once its processes are gone.
	Target State `json:"target,omitempty"`
	// Unannounced is set with the terminal state if the tenant subscribes to endings, and cleared once the webhook
	// events are durable. In an array, only the element that ends last has it.
	Unannounced bool `json:"unannounced,omitempty"`
	// Redacted is set once the gang's video has been deleted, and its logs with it.
	Redacted bool `json:"redacted,omitempty"`
}

// Size is the number of GPUs that it has, and of one that is not placed the number that it asks for: an
// elastic gang may run at another.
func (r *Record) Size() int {
	if len(r.Members) > 0 {
		return r.Members.GPUs()
	}
	return r.GPUs
}

// Lane is what Consul keeps of a lane under lanes/<node>/<id>.
type Lane struct {
	Version int       `json:"v"`
	ID      LaneID    `json:"id"`
	State   LaneState `json:"state"`
	Node    string    `json:"node"`
	// NodeName is what Nomad called the node when the lane was opened: by it a new leader
	// knows whose the lane is before Nomad answers.
	NodeName string `json:"node_name,omitempty"`
	// GPUs are indexes on the node, in rank order; UUIDs are theirs, in the
	// same order.
	GPUs     []int    `json:"gpus"`
	UUIDs    []string `json:"uuids"`
	Template string   `json:"tmpl"`
	// RunAs, Profile and Need are those of the gang that it was opened for. Releases before 0.4 stored no Need.
	RunAs   UnixUser `json:"run_as,omitempty"`
	Profile Profile  `json:"profile,omitempty"`
	Need    Need     `json:"need,omitzero"`
	// TemplateVersion is Nomad's JobModifyIndex of the template that the lane
	// was opened from.
	TemplateVersion uint64 `json:"tmpl_version,omitempty"`
	// Gang and Attempt are what the lane runs, or was opened for; empty where it is
	// idle, and no gang has it.
	Gang    ID    `json:"gang,omitempty"`
	Attempt int   `json:"attempt,omitempty"`
	Member  int   `json:"member"`
	Fence   Fence `json:"fence,omitzero"`
	// Job is the ID of the pinned parent in Nomad.
	Job string `json:"job"`
	// Allocation is the one that was admitted; empty before.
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
	// Tenant pays for its GPUs since Held, in Unix milliseconds, until they are
	// free; Charged says that this was done.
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
	// Model is what its runner has loaded, and Reuse who may have the lane next, as
	// its last gang wanted both.
	Model string `json:"model,omitempty"`
	Reuse Reuse  `json:"reuse,omitempty"`
	Why   string `json:"why,omitempty"`
}

// NewID makes a gang's ID from its name and five bytes, as Unique gives them.
func NewID(name string, unique [5]byte) ID { return ID(name + "-" + encodeID(unique[:])) }

// SeqStep is the least distance between the Seqs of two gangs, which are in microseconds.
const SeqStep = 1 << 10

// Unique makes five bytes of a gang's Seq that no other gang gets within 35 years. They must
// not be drawn by lot: of a hundred million gangs in the archive, which is three months at
// 50,000 an hour, one has the 40 bits of every ten thousandth new one, and the new one would be
// given its result.
func Unique(seq uint64) (out [5]byte) {
	// An odd factor maps the numbers below 2^40 onto themselves, and parts neighbours.
	const scatter = 0x9e3779b97f4a7c15
	var all [8]byte
	binary.BigEndian.PutUint64(all[:], seq/SeqStep*scatter)
	copy(out[:], all[3:])
	return out
}

// ParseID takes what NewID makes of a valid name, and refuses all else.
func ParseID(text string) (ID, error) {
	dash := len(text) - UniqueLen - 1
	if dash < 1 || text[dash] != '-' || !validName(text[:dash]) || !uniqueRule.MatchString(text[dash+1:]) {
		return "", fmt.Errorf("invalid gang ID %q: expected a form like sea-k3v9qd2m", text)
	}
	return ID(text), nil
}

// UniqueLen is how many characters end an ID that no other gang has.
const UniqueLen = 8

var uniqueRule = regexp.MustCompile(`^[0-9a-v]*$`)

func encodeID(b []byte) string {
	return strings.ToLower(base32.HexEncoding.WithPadding(base32.NoPadding).EncodeToString(b))
}

// Millis is t in Unix milliseconds, as records keep it.
func Millis(t time.Time) int64 { return t.UnixMilli() }

// RecordKey, SpecKey and LaneKey are the keys below gangd's prefix in Consul.
func RecordKey(id ID) string { return "gangs/" + string(id) }

// EpochKey is where the cluster's epoch lies, a number: whoever writes it ends the
// present term, and the next one is of the new epoch.
const EpochKey = "epoch"

// SpecKey is where a gang's specification lies.
func SpecKey(id ID) string { return "specs/" + string(id) }

// LaneKey is where a lane's record lies.
func LaneKey(node string, id LaneID) string { return "lanes/" + node + "/" + string(id) }

// DecodeRecord reads a gang's record. Its error, as that of the other two, wraps
// ErrLaterSchema where that is the reason; else the record is damaged.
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

func decode(key string, value []byte, into interface{ damage(key string) error }) error {
	return Decode(key, value, into, into.damage)
}

// Decode reads a record, of this package or another: damage finds what would mislead
// those who take it for whole. The version is read first, as a later schema may have
// other types; the error wraps ErrLaterSchema then.
func Decode(key string, value []byte, into any, damage func(key string) error) error {
	if !bytes.HasPrefix(value, ofThisSchema) {
		if err := checkVersion(key, value); err != nil {
			return err
		}
	}
	if err := json.Unmarshal(value, into); err != nil {
		return fmt.Errorf("read record %s: %w", key, err)
	}
	if err := damage(key); err != nil {
		return fmt.Errorf("read record %s: %w", key, err)
	}
	return nil
}

// ofThisSchema begins all that Encode makes of records. A take-over reads many, and need not
// read each of them twice.
var ofThisSchema = fmt.Appendf(nil, `{"v":%d,`, SchemaVersion)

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

// damage finds what would mislead those who take a record for whole: that it
// lies under another's key, or lacks what no record lacks.
func (r *Record) damage(key string) error {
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
		if err := indexes(m.GPUs); err != nil {
			return fmt.Errorf("member %d: %w", i, err)
		}
	}
	return nil
}

func (l *Lane) damage(key string) error {
	switch {
	case LaneKey(l.Node, l.ID) != key:
		return fmt.Errorf("record belongs to lane %q on node %q", l.ID, l.Node)
	case !laneTransitions.has(l.State):
		return fmt.Errorf("invalid lane state %q", l.State)
	case l.Member < 0 || l.Member >= MaxGPUs:
		return fmt.Errorf("invalid member index %d", l.Member)
	}
	return indexes(l.GPUs)
}

func (s *Spec) damage(string) error {
	if s.GPUs < 1 || s.GPUs > MaxGPUs || s.Template == "" {
		return fmt.Errorf("invalid lane: %d GPUs, template %q", s.GPUs, s.Template)
	}
	return s.Sound()
}

// maxGPUIndex is what cluster.Mask can hold.
const maxGPUIndex = 63

func indexes(gpus []int) error {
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

// Encode writes a record as it lies in Consul. Records hold nothing that
// cannot be encoded.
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
	// Create refuses the write where the key exists.
	Create bool
}

// Batch is a set of changes that become durable together or not at all: at
// most MaxBatch of them.
type Batch []Change

// MaxBatchBytes bounds the values of a batch: Consul takes about 512 KiB in a
// transaction, in which they travel as base64.
const MaxBatchBytes = 200 << 10

// MaxBatch bounds a batch. Consul takes 128 operations in a transaction, some
// of which check the leader's term.
const MaxBatch = 100

// LanePrefix begins the ID of every job that gangd registers in Nomad.
const LanePrefix = "gangd."

// LaneJobID is the ID of a lane's pinned parent in Nomad: it names template,
// node and lane.
func LaneJobID(template, node string, lane LaneID) string {
	return LanePrefix + template + "." + node[:min(8, len(node))] + "." + string(lane)
}
