package runner

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const testTimeout = 5 * time.Second

// fakeProgram is a Program whose Load and Run the test supplies.
type fakeProgram struct {
	load func(ctx context.Context) (string, error)
	run  func(ctx context.Context, order Order, progress Progress) (Result, error)
}

func (p fakeProgram) Load(ctx context.Context) (string, error) {
	if p.load == nil {
		return "sha256:bank", nil
	}
	return p.load(ctx)
}

func (p fakeProgram) Run(ctx context.Context, order Order, progress Progress) (Result, error) {
	return p.run(ctx, order, progress)
}

// fakeKeeper is the keeper's end of a socket to which Serve is connected.
type fakeKeeper struct {
	t     *testing.T
	conn  *Conn
	hello Hello
	ended chan error // what Serve returned

	probes int
}

func connectKeeper(t *testing.T, p Program) *fakeKeeper {
	t.Helper()
	path := filepath.Join(t.TempDir(), "rank.sock")
	listener, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	t.Setenv(EnvSocket, path)
	t.Setenv("LOCAL_RANK", "3")
	k := &fakeKeeper{t: t, ended: make(chan error, 1)}
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	go func() { k.ended <- Serve(t.Context(), p) }()
	k.conn, k.hello, err = listener.Accept(ctx)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { k.conn.Close() })
	return k
}

func (k *fakeKeeper) send(m Message) {
	k.t.Helper()
	if err := k.conn.Send(m); err != nil {
		k.t.Fatal(err)
	}
}

func (k *fakeKeeper) expect(want Message) {
	k.t.Helper()
	if err := k.conn.SetReceiveDeadline(time.Now().Add(testTimeout)); err != nil {
		k.t.Fatal(err)
	}
	got, err := k.conn.Receive()
	if err != nil || got != want {
		k.t.Fatalf("the runner sent %+v, %v; want %+v", got, err, want)
	}
}

func (k *fakeKeeper) awaitExit() error {
	k.t.Helper()
	select {
	case err := <-k.ended:
		return err
	case <-time.After(testTimeout):
		k.t.Fatal("Serve does not return")
		return nil
	}
}

func runOrder(gang string, attempt int) Order {
	return Order{Attempt: Attempt{gang, attempt}, World: 1, Peers: []string{"localhost"}}
}

func untilCancelled(ctx context.Context, _ Order, progress Progress) (Result, error) {
	progress.Stage(StageDenoise)
	<-ctx.Done()
	return Result{}, ctx.Err()
}

func TestServe_RunsOrdersSequentially(t *testing.T) {
	k := connectKeeper(t, fakeProgram{run: func(_ context.Context, o Order, progress Progress) (Result, error) {
		progress.Stage(StageDenoise)
		progress.Step(Step{I: 1, N: 1, CRC: 7, Finite: true})
		return Result{Path: "/out/" + o.Gang}, nil
	}})
	if want := (Hello{Protocol: 1, LocalRank: 3, PID: os.Getpid()}); k.hello != want {
		t.Errorf("hello %+v, want %+v", k.hello, want)
	}
	k.expect(Ready{ModelDigest: "sha256:bank"})
	for _, a := range []Attempt{{"sea", 1}, {"sea", 2}, {"sky", 1}} {
		k.send(runOrder(a.Gang, a.Number))
		k.expect(Stage{Attempt: a, Stage: StageDenoise})
		k.expect(Step{Attempt: a, I: 1, N: 1, CRC: 7, Finite: true})
		k.expect(Result{Attempt: a, Path: "/out/" + a.Gang})
	}
	k.send(Drain{})
	if err := k.awaitExit(); err != nil {
		t.Errorf("Serve after a drain: %v", err)
	}
}

func TestServe_IgnoresStaleOrdersAndCancels(t *testing.T) {
	k := connectKeeper(t, fakeProgram{run: untilCancelled})
	k.expect(Ready{ModelDigest: "sha256:bank"})
	k.send(Cancel{Attempt{"sea", 1}}) // arrives before any run, and must not cancel the next one
	k.send(runOrder("sea", 2))
	k.expect(Stage{Attempt: Attempt{"sea", 2}, Stage: StageDenoise})
	k.send(runOrder("sea", 2))        // a duplicate
	k.send(runOrder("sea", 1))        // an older attempt
	k.send(Cancel{Attempt{"sea", 1}}) // for the previous attempt
	k.send(Cancel{Attempt{"sky", 2}}) // for another gang
	k.send(Cancel{Attempt{"sea", 2}})
	k.expect(Failure{Attempt: Attempt{"sea", 2}, Error: Error{Class: ClassCancelled, Message: ErrCancelled.Error()}})
	k.send(runOrder("sea", 2)) // already ended
	k.send(Drain{})
	if err := k.awaitExit(); err != nil {
		t.Errorf("Serve after a drain: %v", err)
	}
	if m, err := k.conn.Receive(); !errors.Is(err, io.EOF) {
		t.Errorf("Receive after Serve returned = %+v, %v; want EOF", m, err)
	}
}

func TestServe_QueuesOneOrderDuringARun(t *testing.T) {
	k := connectKeeper(t, fakeProgram{run: untilCancelled})
	k.expect(Ready{ModelDigest: "sha256:bank"})
	cancelled := Error{Class: ClassCancelled, Message: ErrCancelled.Error()}

	k.send(runOrder("a", 1))
	k.expect(Stage{Attempt: Attempt{"a", 1}, Stage: StageDenoise})
	k.send(runOrder("b", 1))
	k.send(runOrder("c", 1))
	k.expect(Failure{Attempt: Attempt{"c", 1}, Error: Error{Class: ClassBusy, Retryable: true,
		Message: `gang "a" is running and gang "b" is queued; a runner queues only one run`}})
	k.send(Cancel{Attempt{"a", 1}})
	k.expect(Failure{Attempt: Attempt{"a", 1}, Error: cancelled})
	k.expect(Stage{Attempt: Attempt{"b", 1}, Stage: StageDenoise})

	k.send(runOrder("d", 1))
	k.send(Cancel{Attempt{"d", 1}}) // never started
	k.expect(Failure{Attempt: Attempt{"d", 1}, Error: cancelled})
	k.send(runOrder("e", 1))
	k.send(Drain{})
	k.expect(Failure{Attempt: Attempt{"e", 1}, Error: Error{Class: ClassDraining, Retryable: true, Message: "the runner is draining"}})
	k.send(runOrder("f", 1))
	k.expect(Failure{Attempt: Attempt{"f", 1}, Error: Error{Class: ClassDraining, Retryable: true, Message: "the runner is draining"}})
	k.send(Cancel{Attempt{"b", 1}})
	k.expect(Failure{Attempt: Attempt{"b", 1}, Error: cancelled})
	if err := k.awaitExit(); err != nil {
		t.Errorf("Serve after a drain: %v", err)
	}
}

func TestServe_SendsWarnings(t *testing.T) {
	k := connectKeeper(t, fakeProgram{run: func(_ context.Context, _ Order, progress Progress) (Result, error) {
		progress.Warn(ClassInputIgnored, "The seed has no effect.")
		return Result{}, nil
	}})
	k.expect(Ready{ModelDigest: "sha256:bank"})
	k.send(runOrder("sea", 1))
	k.expect(Warning{Attempt: firstAttempt, Class: ClassInputIgnored, Message: "The seed has no effect."})
	k.expect(Result{Attempt: firstAttempt})
}

func TestServe_ClassifiesErrors(t *testing.T) {
	typed := Error{Class: "peer_lost", Retryable: true, Message: "rank 3 is gone"}
	for _, c := range []struct {
		err  error
		want Error
	}{
		{errors.Join(errors.New("step 4"), &typed), typed},
		{errors.New("index out of range"), Error{Class: ClassInternal, Message: "index out of range"}},
		{errors.New(strings.Repeat("\x01", 2*MaxLine)), Error{Class: ClassInternal, Message: strings.Repeat("\x01", 16<<10) + " [cut]"}},
	} {
		k := connectKeeper(t, fakeProgram{run: func(context.Context, Order, Progress) (Result, error) { return Result{}, c.err }})
		k.expect(Ready{ModelDigest: "sha256:bank"})
		k.send(runOrder("sea", 1))
		k.expect(Failure{Attempt: firstAttempt, Error: c.want})
	}
}

func TestServe_EndsRunWhenKeeperDisconnects(t *testing.T) {
	cause := make(chan error, 1)
	k := connectKeeper(t, fakeProgram{run: func(ctx context.Context, o Order, progress Progress) (Result, error) {
		_, err := untilCancelled(ctx, o, progress)
		cause <- context.Cause(ctx)
		return Result{}, err
	}})
	k.expect(Ready{ModelDigest: "sha256:bank"})
	k.send(runOrder("sea", 1))
	k.expect(Stage{Attempt: firstAttempt, Stage: StageDenoise})
	k.conn.Close()
	if err := k.awaitExit(); !errors.Is(err, io.EOF) {
		t.Errorf("Serve returned %v", err)
	}
	if err := <-cause; !errors.Is(err, io.EOF) || errors.Is(err, ErrCancelled) {
		t.Errorf("the run ended because of %v", err)
	}
}

func TestServe_ExitsOnAProtocolViolation(t *testing.T) {
	k := connectKeeper(t, fakeProgram{run: untilCancelled})
	k.expect(Ready{ModelDigest: "sha256:bank"})
	if _, err := k.conn.nc.Write([]byte(`{"type":"explode"}` + "\n")); err != nil {
		t.Fatal(err)
	}
	if err := k.awaitExit(); !errors.Is(err, ErrProtocol) || !strings.Contains(err.Error(), `"explode"`) {
		t.Errorf("Serve returned %v", err)
	}
}

func TestServe_ReportsFailedLoad(t *testing.T) {
	k := connectKeeper(t, fakeProgram{load: func(context.Context) (string, error) { return "", errors.New("no weights in /models") }})
	k.expect(Failure{Error: Error{Class: ClassLoad, Message: "no weights in /models"}})
	if err := k.awaitExit(); err == nil || !strings.Contains(err.Error(), "no weights in /models") {
		t.Errorf("Serve returned %v", err)
	}
}

func TestServe_FailsWithoutKeeper(t *testing.T) {
	t.Setenv(EnvSocket, "")
	if err := Serve(t.Context(), fakeProgram{}); !errors.Is(err, ErrNoSocket) {
		t.Errorf("Serve without a socket = %v, want ErrNoSocket", err)
	}
	t.Setenv(EnvSocket, filepath.Join(t.TempDir(), "nobody.sock"))
	if err := Serve(t.Context(), fakeProgram{}); err == nil || !strings.Contains(err.Error(), EnvSocket) {
		t.Errorf("Serve without a listening keeper = %v, want an error that names the variable", err)
	}
}

func TestListen(t *testing.T) {
	dir := t.TempDir()
	stale := filepath.Join(dir, "stale.sock")
	dead, err := net.ListenUnix("unix", &net.UnixAddr{Name: stale, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	dead.SetUnlinkOnClose(false)
	dead.Close()
	live, err := Listen(stale)
	if err != nil {
		t.Fatalf("Listen did not replace a dead keeper's socket: %v", err)
	}
	defer live.Close()
	if info, err := os.Stat(stale); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v; want 0600", info.Mode(), err)
	}
	file := filepath.Join(dir, "notes.txt")
	if err := os.WriteFile(file, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	for path, wantErr := range map[string]string{
		stale: "in use",
		file:  "not a socket",
		filepath.Join(dir, strings.Repeat("d", 120)): " 107:",
	} {
		if k, err := Listen(path); err == nil || !strings.Contains(err.Error(), wantErr) {
			t.Errorf("Listen(%s) gave %v, %v; want an error with %q", path, k, err, wantErr)
		}
	}
}

func TestAccept_RejectsInvalidHello(t *testing.T) {
	for _, c := range []struct{ line, wantErr string }{
		{`{"type":"ready"}`, `the first message is "ready"`},
		{`{"type":"hello","protocol":2}`, `version 2`},
		{`GET / HTTP/1.1`, `invalid character`},
	} {
		path := filepath.Join(t.TempDir(), "rank.sock")
		listener, err := Listen(path)
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		nc, err := net.Dial("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		if _, err := nc.Write([]byte(c.line + "\n")); err != nil {
			t.Fatal(err)
		}
		if _, _, err := listener.Accept(t.Context()); !errors.Is(err, ErrProtocol) || !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%s: %v", c.line, err)
		}
	}
}

func TestAccept_ReturnsWhenContextEnds(t *testing.T) {
	listener, err := Listen(filepath.Join(t.TempDir(), "rank.sock"))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	late := errors.New("admission withdrawn")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(late)
	if _, _, err := listener.Accept(ctx); !errors.Is(err, late) {
		t.Errorf("Accept returned %v", err)
	}
}

func TestReceive_RejectsOversizedLine(t *testing.T) {
	near, far := net.Pipe()
	conn := NewConn(near, ToKeeper)
	defer conn.Close()
	go func() {
		defer far.Close()
		far.Write([]byte(strings.Repeat(" ", MaxLine+1)))
	}()
	if _, err := conn.Receive(); !errors.Is(err, ErrProtocol) {
		t.Errorf("Receive returned %v", err)
	}
}

func TestReceive_ReportsATruncatedLine(t *testing.T) {
	near, far := net.Pipe()
	conn := NewConn(near, ToKeeper)
	defer conn.Close()
	go func() {
		defer far.Close()
		far.Write([]byte(`{"type":"rea`))
	}()
	if _, err := conn.Receive(); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("Receive returned %v", err)
	}
}

// Close must not lose a result that was sent just before it, and nothing can be sent after it.
func TestCloseFlushes(t *testing.T) {
	near, far := net.Pipe()
	sender := NewConn(near, ToRunner)
	receiver := NewConn(far, ToKeeper)
	defer receiver.Close()
	const n = 40
	for i := range n {
		if err := sender.Send(Step{Attempt: firstAttempt, I: i + 1, N: n}); err != nil {
			t.Fatal(err)
		}
	}
	closed := make(chan error, 1)
	go func() { closed <- sender.Close() }()
	for i := range n {
		if m, err := receiver.Receive(); err != nil || m.(Step).I != i+1 {
			t.Fatalf("message %d is %+v, %v", i+1, m, err)
		}
	}
	if _, err := receiver.Receive(); !errors.Is(err, io.EOF) {
		t.Errorf("Receive after the last message = %v, want EOF", err)
	}
	if err := <-closed; err != nil {
		t.Errorf("Close: %v", err)
	}
	if err := sender.Send(Drain{}); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Send after Close: %v", err)
	}
}
