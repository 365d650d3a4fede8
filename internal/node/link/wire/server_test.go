package wire

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const patience = 20 * time.Second

// start serves until the test ends, and returns the address.
func start(t *testing.T, s *Server) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	t.Cleanup(func() {
		l.Close()
		if err := <-served; err != nil {
			t.Error(err)
		}
		s.Stop(0)
	})
	return l.Addr().String()
}

func connect(t *testing.T, address string) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

func open(t *testing.T, conn *grpc.ClientConn, method string) grpc.ClientStream {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	out, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Messages are larger than a frame, than the windows, and than nothing.
func TestMessagesOfAnySize(t *testing.T) {
	stream := open(t, connect(t, start(t, echo(2<<20))), "/service/Method")
	for _, size := range []int{0, 1, maxFrameBytes, 40_000, 60_000, 60_000, 50_000, 1 << 20, 10} {
		sent, back := wrapperspb.Bytes(bytes.Repeat([]byte{7}, size)), new(wrapperspb.BytesValue)
		if err := errors.Join(stream.SendMsg(sent), stream.RecvMsg(back)); err != nil || !bytes.Equal(back.Value, sent.Value) {
			t.Fatalf("of %d bytes %d came back: %v", size, len(back.Value), err)
		}
	}
	if err := stream.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if err := stream.RecvMsg(new(wrapperspb.BytesValue)); !errors.Is(err, io.EOF) {
		t.Errorf("it ended with %v", err)
	}
}

// The goroutine that reads takes what has come before it was asked to, and what comes later, in order.
func TestEachMessageIsTaken(t *testing.T) {
	const messages = 1000
	var taken []string
	s := listen(1<<20, func(m proto.Message, err error) {
		switch {
		case err != nil:
			taken = append(taken, err.Error())
		case m == nil:
			taken = append(taken, "beat")
		default:
			taken = append(taken, string(m.(*wrapperspb.BytesValue).Value[:1]))
		}
	})
	stream := open(t, connect(t, start(t, s)), "/service/Method")
	want := []string{}
	for n := range messages + 1 {
		size := 1 + n*n%50_000
		if err := errors.Join(stream.SendMsg(wrapperspb.Bytes(bytes.Repeat([]byte{byte('a' + n%26)}, size))), stream.SendMsg(new(wrapperspb.BytesValue))); err != nil {
			t.Fatal(err)
		}
		want = append(want, string(rune('a'+n%26)), "beat")
	}
	want = append(want[1:], "EOF")
	if err := stream.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if err := stream.RecvMsg(new(wrapperspb.BytesValue)); !errors.Is(err, io.EOF) {
		t.Errorf("it ended with %v", err)
	}
	if !slices.Equal(taken, want) {
		t.Errorf("of %d messages %d are taken, or in another order", len(want), len(taken))
	}
}

// Who waits for messages is told that the stream was ended on this side, though its client stays.
func TestEachMessageIsTakenUntilTheStreamEnds(t *testing.T) {
	told := make(chan error, 1)
	s := serves(1<<10, func(stream grpc.ServerStream) error {
		return errors.Join(stream.RecvMsg(Each{New: func() proto.Message { return new(wrapperspb.BytesValue) }, Take: func(_ proto.Message, err error) { told <- err }}),
			status.Error(codes.Aborted, "enough"))
	})
	stream := open(t, connect(t, start(t, s)), "/service/Method")
	if err := stream.RecvMsg(new(wrapperspb.BytesValue)); status.Code(err) != codes.Aborted {
		t.Errorf("it ended with %v", err)
	}
	select {
	case err := <-told:
		if err == nil {
			t.Error("a message is taken that nobody sent")
		}
	case <-time.After(patience):
		t.Error("nobody is told")
	}
}

// What comes and what goes do not wait for each other, however little of it fits into the windows.
func TestBothSidesSendAtOnce(t *testing.T) {
	stream := open(t, connect(t, start(t, echo(2<<20))), "/service/Method")
	const messages = 20
	sent := make(chan error, 1)
	go func() {
		var err error
		for range messages {
			err = errors.Join(err, stream.SendMsg(wrapperspb.Bytes(make([]byte, 1<<20))))
		}
		sent <- err
	}()
	for n := range messages {
		if err := stream.RecvMsg(new(wrapperspb.BytesValue)); err != nil {
			t.Fatalf("after %d messages: %v", n, err)
		}
	}
	if err := <-sent; err != nil {
		t.Error(err)
	}
}

// A connection is for one stream. Whoever wants another waits for its end, and then has a new one.
func TestOneStreamForEachConnection(t *testing.T) {
	conn := connect(t, start(t, echo(1<<10)))
	for range 3 {
		stream := open(t, conn, "/service/Method")
		if err := errors.Join(stream.SendMsg(wrapperspb.Bytes(nil)), stream.RecvMsg(new(wrapperspb.BytesValue))); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		if _, err := conn.NewStream(ctx, new(grpc.StreamDesc), "/service/Method"); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("a second stream meanwhile: %v", err)
		}
		cancel()
		if err := stream.CloseSend(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestAStreamThatIsNone(t *testing.T) {
	stream := open(t, connect(t, start(t, echo(1<<10))), "/service/Other%")
	err := stream.RecvMsg(new(wrapperspb.BytesValue))
	if want := `"/service/Other%" is no stream of service`; status.Code(err) != codes.Unimplemented || status.Convert(err).Message() != want {
		t.Errorf("it is answered with %v, want %s", err, want)
	}
}

// Who is slow, or says nothing, keeps no connection.
func TestWhoSaysTooLittleIsDisconnected(t *testing.T) {
	s := echo(1 << 10)
	s.IdleTimeout = 20 * time.Millisecond
	address := start(t, s)
	whole := spokenBy(t).Bytes()
	half := bytes.Join([][]byte{{0, 0, 6, byte(http2.FrameData), 0, 0, 0, 0, 1}, {0, 0, 0, 0, 9, 1}}, nil)
	for said, words := range map[string][]byte{
		"nothing": nil, "half a greeting": []byte(http2.ClientPreface[:9]), "no stream": whole[:len(http2.ClientPreface)+9], "no first message": whole, "half of one": append(slices.Clone(whole), half...),
	} {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_, err = conn.Write(words)
		if err := errors.Join(err, conn.SetReadDeadline(time.Now().Add(patience))); err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: the connection stays open", said)
		}
	}
}

func TestAFloodOfPings(t *testing.T) {
	conn, err := net.Dial("tcp", start(t, echo(1<<10)))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write(spokenBy(t).Bytes()); err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = io.Copy(io.Discard, conn) }()
	pings := http2.NewFramer(conn, nil)
	for n := 0; err == nil && n < 100*maxAsked; n++ {
		err = pings.WritePing(false, [8]byte{})
	}
	if err == nil {
		t.Error("it may go on")
	}
}

// A client that reads nothing holds up its stream alone, and not for ever.
func TestWhoReadsNothingIsDisconnected(t *testing.T) {
	t.Parallel()
	stream := open(t, connect(t, start(t, echo(1<<20))), "/service/Method")
	var err error
	for began := time.Now(); err == nil && time.Since(began) < patience; {
		err = stream.SendMsg(wrapperspb.Bytes(make([]byte, 1<<19)))
	}
	if !errors.Is(err, io.EOF) || stream.Context().Err() != nil {
		t.Errorf("it may go on: %v", err)
	}
}

func TestStopEndsStreams(t *testing.T) {
	s := echo(1 << 10)
	stream := open(t, connect(t, start(t, s)), "/service/Method")
	if err := errors.Join(stream.SendMsg(wrapperspb.Bytes(nil)), stream.RecvMsg(new(wrapperspb.BytesValue))); err != nil {
		t.Fatal(err)
	}
	s.Stop(0)
	if err := stream.RecvMsg(new(wrapperspb.BytesValue)); status.Code(err) != codes.Unavailable {
		t.Errorf("the stream ended with %v", err)
	}
}

func TestStopWaitsForStreams(t *testing.T) {
	s := echo(1 << 10)
	conn := connect(t, start(t, s))
	stream := open(t, conn, "/service/Method")
	if err := errors.Join(stream.SendMsg(wrapperspb.Bytes(nil)), stream.RecvMsg(new(wrapperspb.BytesValue))); err != nil {
		t.Fatal(err)
	}
	stopped := make(chan struct{})
	go func() {
		s.Stop(time.Hour)
		close(stopped)
	}()
	if err := errors.Join(stream.SendMsg(wrapperspb.Bytes(nil)), stream.RecvMsg(new(wrapperspb.BytesValue)), stream.CloseSend()); err != nil {
		t.Errorf("a stream that stands: %v", err)
	}
	select {
	case <-stopped:
	case <-time.After(patience):
		t.Error("it waits for a stream that has ended")
	}
}
