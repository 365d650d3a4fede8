package simtest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	real "github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// template returns the version of a template.
func (nomad *fakeNomad) template(name string) (uint64, error) {
	switch {
	case nomad.down:
		return 0, errNomadDown
	case nomad.stopped || nomad.w.site.templateFaults[name] == templateStopped:
		return 0, fmt.Errorf("the job was stopped: %w", msg.ErrTemplate)
	}
	return nomad.version, nil
}

func (wr *writer) probeTemplate(a msg.ProbeTemplate) {
	wr.call("template/"+a.Name, &serviceCall{to: atNomad, do: func() (any, error) { return wr.w.nomad.template(a.Name) }, done: func(out any, err error) msg.Input {
		version, _ := out.(uint64)
		return msg.TemplateProbed{Name: a.Name, Version: version, ParkBytes: wr.w.template(a.Name, version).ParkBytes, Err: err}
	}})
}

// startOutage starts an infrastructure fault that should only delay gangs.
func (w *world) startOutage(n *node) {
	span := w.between(time.Second, 3*time.Minute)
	switch w.rng.IntN(3) {
	case 0:
		w.counts["long blob store outages"]++
		w.blobs.down = true
		w.after(span, func() { w.blobs.down = false })
	case 1:
		w.counts["templates stopped"]++
		w.nomad.stopped = true
		if w.oneIn(2) { // Nomad 1.6 does not report a purge
			w.nomad.changeTemplates()
		}
		w.after(span, func() {
			w.nomad.stopped = false
			w.nomad.changeTemplates()
		})
	case 2:
		w.counts["state directories full"]++
		n.setDiskFull(true)
		w.after(span, func() { n.setDiskFull(false) })
	}
}

func (n *node) setDiskFull(full bool) {
	n.diskFull = full
	n.w.after(n.w.between(0, 5*time.Second), n.selfCheck)
}

func (n *node) selfCheck() {
	n.problem = ""
	if n.diskFull {
		n.problem = "no space left on device"
	}
	n.resendHello()
}

// failStart fails a task on a full disk. Nomad's client reports in batches, after the plugin.
func (n *node) failStart(al *allocation) {
	n.w.counts["starts on a full disk"]++
	n.selfCheck()
	n.w.after(200*time.Millisecond, func() {
		n.report(func() { n.w.nomad.taskEnded(al, true, "no space left on device") })
	})
}

// awaitStore models blob.WithOutageWait: it repeats a transfer until the blob store is available. The transfer is
// dropped once the keeper begins one for another run.
func awaitStore[T any](k *keeper, run *linkpb.Run, result bool, transfer func() (T, error), done func(T, error)) {
	k.transferring = run
	var try func()
	send := func() {
		call(k.w, k, atBlobs, transfer, func(out T, err error) {
			if k.transferring != run {
				return
			}
			if errors.Is(err, errStoreDown) || errors.Is(err, errNoAnswer) {
				k.waitsForStore = true
				k.w.counts["transfers that wait"]++
				k.handle(real.StoreWaiting{Run: run, Result: result, Err: err})
				k.after(k.w.between(200*time.Millisecond, 10*time.Second), try)
				return
			}
			if k.waitsForStore {
				k.waitsForStore = false
				k.handle(real.StoreWaiting{Run: run, Result: result})
			}
			done(out, err)
		})
	}
	try = send
	if result {
		try = func() { k.whenWritable(send) }
	}
	try()
}

func TestOutages_SpendNoRetries(t *testing.T) {
	counts := make(map[string]int)
	for seed := range uint64(20) {
		w := newWorld(seed+1, mutation{})
		w.stopFaults()
		w.site.reliableSwitches = true // a failed load is the gang's fault
		if violated := w.catchViolation(w.runWithOutages); violated != "" {
			t.Fatalf("seed %d: %s\n%s", w.seed, violated, w.trace.tail())
		}
		for what, n := range w.counts {
			counts[what] += n
		}
	}
	for _, what := range []string{"transfers that wait", "starts on a full disk", string(failure.TemplateUnavailable)} {
		if counts[what] == 0 {
			t.Errorf("never simulated: %s", what)
		}
	}
}

func (w *world) runWithOutages() {
	w.runFor(10 * time.Second)
	for range 8 {
		if w.oneIn(3) {
			w.startOutage(w.nodes[w.rng.IntN(len(w.nodes))])
		}
		w.users.submit()
		w.runFor(w.between(0, 3*time.Second))
	}
	w.runUntilIdle(time.Hour)
	w.checkEnds()
	for id := range w.users.gangs {
		rec := w.blobs.latestRecord(id)
		for _, a := range rec.Attempts {
			w.counts[a.Failure]++
			if rec.Failures > 0 || a.Party == gang.PartyGang {
				w.failf("gang %s was charged for an outage: %+v", id, rec.Attempts)
			}
		}
	}
}
