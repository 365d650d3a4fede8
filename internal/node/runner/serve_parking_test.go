package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
)

// parkingProgram records the calls on its models. A model's name selects which call fails.
type parkingProgram struct {
	fakeProgram
	mu    sync.Mutex
	calls []string
}

type fakeModel struct {
	program *parkingProgram
	name    string
}

func (p *parkingProgram) LoadModel(ctx context.Context, load Load) (LoadedModel, error) {
	switch load.Model.Name {
	case "huge":
		return nil, fmt.Errorf("measure: %w", &TooLargeError{Bytes: 99})
	case "missing":
		return nil, &Error{Class: ClassBadModel, Message: "no such model"}
	case "slow":
		<-ctx.Done()
		return nil, ctx.Err()
	case "stubborn":
		<-ctx.Done()
	}
	return fakeModel{p, load.Model.Name}, nil
}

func (m fakeModel) call(verb string) error {
	m.program.mu.Lock()
	defer m.program.mu.Unlock()
	m.program.calls = append(m.program.calls, verb+" "+m.name)
	if m.name == "no-"+verb {
		return errors.New("injected")
	}
	return nil
}

func (m fakeModel) Bytes() int64                         { return 7 }
func (m fakeModel) Wake(context.Context) (string, error) { return m.name, m.call("wake") }
func (m fakeModel) Park() error                          { return m.call("park") }
func (m fakeModel) Free()                                { _ = m.call("free") }

func (p *parkingProgram) expect(t *testing.T, want ...string) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Equal(p.calls, want) {
		t.Fatalf("calls %q, want %q", p.calls, want)
	}
	p.calls = nil
}

// connectParkingKeeper returns a lane with the named models loaded as 1, 2 and so on. The first is active.
func connectParkingKeeper(t *testing.T, names ...string) (*fakeKeeper, *parkingProgram) {
	t.Helper()
	t.Setenv(EnvParking, "1")
	p := &parkingProgram{fakeProgram: fakeProgram{run: untilCancelled}}
	k := connectKeeper(t, p)
	if !k.hello.Parking {
		t.Fatalf("hello %+v does not accept parking", k.hello)
	}
	for i, name := range names {
		k.roundTrip(Load{ID: i + 1, Model: Model{Name: name}}, Loaded{ID: i + 1, Bytes: 7})
	}
	k.roundTrip(Wake{ID: 1}, Ready{ID: 1, ModelDigest: names[0]})
	p.expect(t, "wake "+names[0])
	return k, p
}

func (k *fakeKeeper) roundTrip(order, want Message) {
	k.t.Helper()
	k.send(order)
	k.expect(want)
}

func TestServeParking_NeedsBothSides(t *testing.T) {
	for offer, p := range map[string]Program{"1": fakeProgram{}, "": &parkingProgram{}} {
		t.Setenv(EnvParking, offer)
		k := connectKeeper(t, p)
		k.expect(Ready{ModelDigest: "sha256:bank"})
		k.send(Wake{ID: 1})
		if err := k.awaitExit(); k.hello.Parking || !errors.Is(err, ErrProtocol) {
			t.Errorf("offer %q: hello %+v, error %v", offer, k.hello, err)
		}
	}
}

func TestServeParking_SwitchesModels(t *testing.T) {
	k, p := connectParkingKeeper(t, "a", "b")
	k.roundTrip(Wake{ID: 2}, Ready{ID: 2, ModelDigest: "b"})
	k.roundTrip(Wake{ID: 2}, Ready{ID: 2, ModelDigest: "b"})
	k.roundTrip(Evict{ID: 2}, Evicted{ID: 2})
	k.roundTrip(Evict{ID: 2}, Evicted{ID: 2})
	k.roundTrip(Wake{ID: 1}, Ready{ID: 1, ModelDigest: "a"})
	p.expect(t, "park a", "wake b", "free b", "wake a")
}

func TestServeParking_LoadsAndEvictsDuringARun(t *testing.T) {
	k, p := connectParkingKeeper(t, "a", "b")
	k.roundTrip(runOrder("sea", 1), Stage{Attempt: firstAttempt, Stage: StageDenoise})
	k.send(Load{ID: 3, Model: Model{Name: "slow"}, Background: true})
	k.send(Load{ID: 4, Model: Model{Name: "stubborn"}, Background: true})
	k.roundTrip(Load{ID: 5, Model: Model{Name: "c"}, Background: true}, Loaded{ID: 5, Bytes: 7})
	k.roundTrip(Evict{ID: 2}, Evicted{ID: 2})
	k.roundTrip(Cancel{firstAttempt}, Failure{Attempt: firstAttempt, Error: Error{Class: ClassCancelled, Message: ErrCancelled.Error()}})
	k.roundTrip(Evict{ID: 3}, Evicted{ID: 3})
	k.roundTrip(Evict{ID: 4}, Evicted{ID: 4})
	p.expect(t, "free b", "free stubborn")
}

func TestServeParking_FailedLoadKeepsTheActiveModel(t *testing.T) {
	k, p := connectParkingKeeper(t, "a")
	k.roundTrip(Load{ID: 2, Model: Model{Name: "huge"}},
		ModelError{ID: 2, Class: ClassTooLarge, Message: "measure: the model needs 99 bytes of host RAM", Bytes: 99})
	k.roundTrip(Load{ID: 3, Model: Model{Name: "missing"}}, ModelError{ID: 3, Class: ClassBadModel, Message: "no such model"})
	k.roundTrip(Evict{ID: 3}, Evicted{ID: 3})
	k.roundTrip(runOrder("sea", 1), Stage{Attempt: firstAttempt, Stage: StageDenoise})
	p.expect(t)
}

func TestServeParking_FailedWakeLeavesNoActiveModel(t *testing.T) {
	for message, names := range map[string][]string{
		"injected":                        {"a", "no-wake"},
		"park the active model: injected": {"no-park", "b"},
		"model 2 is not loaded":           {"a"},
	} {
		k, _ := connectParkingKeeper(t, names...)
		k.roundTrip(Wake{ID: 2}, ModelError{ID: 2, Class: ClassWake, Message: message})
		k.roundTrip(runOrder("sea", 1), Failure{Attempt: firstAttempt, Error: Error{Class: ClassLoad, Retryable: true, Message: "no model is active"}})
		k.roundTrip(Wake{ID: 1}, Ready{ID: 1, ModelDigest: names[0]})
	}
}

func TestServeParking_EndsOnAnIllegalOrder(t *testing.T) {
	for _, illegal := range []Message{Wake{ID: 2}, Evict{ID: 1}, Load{ID: 2}} {
		k, p := connectParkingKeeper(t, "a", "b")
		k.roundTrip(runOrder("sea", 1), Stage{Attempt: firstAttempt, Stage: StageDenoise})
		k.send(illegal)
		if err := k.awaitExit(); !errors.Is(err, ErrProtocol) {
			t.Errorf("%s: %v", illegal.Type(), err)
		}
		p.expect(t)
	}
}
