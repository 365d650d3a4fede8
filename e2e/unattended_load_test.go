package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// workKind is a kind of gang that the tenants of TestUnattended submit.
type workKind string

const (
	sweepWork         workKind = "sweep"
	trainingWork      workKind = "training"
	mountTrainingWork workKind = "training-on-mount"
	videoWork         workKind = "video"
	divergingWork     workKind = "diverging"
)

// The tenants submit one item of workCycle at each workInterval. That keeps about half of three nodes busy.
var workCycle = []workKind{trainingWork, videoWork, sweepWork, videoWork, mountTrainingWork, videoWork, sweepWork, videoWork}

const (
	workInterval  = 5 * time.Second
	trainingGPUs  = 4
	trainingSteps = 50
)

// submission is one accepted gang or video.
type submission struct {
	kind   workKind
	tenant string
	id     string
	// seed determines the result of a sweep's element or a training.
	seed int
}

// submissions collects what gangd has accepted.
type submissions struct {
	mu  sync.Mutex
	all []submission
}

func (s *submissions) add(accepted submission) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(s.all, accepted)
}

func (s *submissions) list() []submission {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.all)
}

// submitUntil submits work at a steady pace, whatever state the cluster is in.
func (u *unattended) submitUntil(ctx context.Context, random *rand.Rand) {
	var requests sync.WaitGroup
	defer requests.Wait()
	pace := time.NewTicker(workInterval)
	defer pace.Stop()
	for n := 0; ; n++ {
		work := submission{kind: workCycle[n%len(workCycle)], tenant: pickOne(random, unattendedTenants), seed: 100 * n}
		file := u.gangFileOf(work, random)
		requests.Go(func() {
			if work.kind == videoWork {
				u.submitVideo(work)
			} else {
				u.submitGangs(work, file)
			}
		})
		select {
		case <-ctx.Done():
			return
		case <-pace.C:
		}
	}
}

func pickOne[T any](random *rand.Rand, all []T) T { return all[random.IntN(len(all))] }

// gangFileOf returns the gang file for a submission, or "" for a video.
func (u *unattended) gangFileOf(work submission, random *rand.Rand) string {
	switch work.kind {
	case sweepWork:
		tier := pickOne(random, []string{"interactive", "production", "background"})
		script := fmt.Sprintf(`sleep 8; echo $((%d + GANGD_ARRAY_INDEX)) >"$GANGD_OUTPUT_DIR/result"`, work.seed)
		return shellGang(work.kind, script, shape(1, 1, `array = "0-3"`, fmt.Sprintf("tier = %q", tier)))
	case trainingWork, mountTrainingWork:
		log := "/dev/null"
		if work.kind == mountTrainingWork {
			log = filepath.Join(u.mount.path, trainingLog(work.seed, "$RANK"))
		}
		script := fmt.Sprintf(trainingScript, work.seed, trainingSteps, log)
		perNode := pickOne(random, []int{trainingGPUs / 2, trainingGPUs})
		return shellGang(work.kind, script, shape(trainingGPUs, perNode, "checkpoint {\nevery = \"10s\"\n}"))
	}
	return ""
}

func shellGang(kind workKind, script, attributes string) string {
	return fmt.Sprintf("gang %q {\ntemplate = \"custom\"\nargs = [\"-c\", %q]\n%s\n}\n", kind, script, attributes)
}

// trainingScript is a program whose result depends on every step, so a wrong resume changes the result. It saves when
// it is signaled. Its format arguments are a seed, the number of steps and a log file.
const trainingScript = `
state=$GANGD_CHECKPOINT_DIR/state-$RANK
step=0
value=$((%d + RANK))
[ ! -f "$state" ] || read -r step value <"$state"
trap 'save=yes' USR1
while [ $step -lt %d ]; do
  sleep 1
  step=$((step + 1))
  value=$(((value * 31 + step) %% 1000003))
  echo $value >>%s || exit 1
  if [ "$save" ]; then
    save=
    echo $step $value >"$state.tmp"
    mv "$state.tmp" "$state"
  fi
done
echo $value >"$GANGD_OUTPUT_DIR/result-$RANK"
`

// trainingResult is what trainingScript computes on one rank.
func trainingResult(seed, rank int) int {
	value := seed + rank
	for step := 1; step <= trainingSteps; step++ {
		value = (value*31 + step) % 1000003
	}
	return value
}

func trainingLog(seed int, rank string) string { return fmt.Sprintf("training-%d-%s.log", seed, rank) }

// ddimTrial returns the file of a small gang of the reference template on two GPUs.
func ddimTrial(attributes, params string) string {
	return gangFile(string(divergingWork), shape(2, 2, attributes), "steps = 6\nstep_ms = 200\nwidth = 64\nheight = 64\nframes = 8\nclips = 1\n"+params)
}

// submitGangs submits a file and records its gang, or each element of an array with its index added to the seed.
func (u *unattended) submitGangs(work submission, file string) {
	accepted, err := u.tenants[work.tenant].SubmitFile(u.t.Context(), []byte(file))
	if err != nil {
		u.t.Errorf("submit a %s of %s: %v", work.kind, work.tenant, err)
		return
	}
	for _, g := range accepted.Gangs {
		element := work
		element.id = g.ID
		if g.Array != nil {
			element.seed += g.Array.Index
		}
		u.work.add(element)
	}
}

// sameVideo returns a request that always produces the same file.
func sameVideo() client.VideoRequest {
	return client.VideoRequest{Prompt: "a red ball bounces over a blue sea", Seed: new(int64(7))}
}

// submitVideo requests a video. It retries during a failover, which the idempotency key makes safe.
func (u *unattended) submitVideo(work submission) {
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(time.Second) {
		video, err := u.tenants[work.tenant].CreateVideo(u.t.Context(), sameVideo(), fmt.Sprint("video-", work.seed))
		if err == nil {
			work.id = video.ID
			u.work.add(work)
			return
		}
		if time.Now().After(deadline) || u.t.Context().Err() != nil {
			u.t.Errorf("request a video for %s: %v", work.tenant, err)
			return
		}
	}
}
