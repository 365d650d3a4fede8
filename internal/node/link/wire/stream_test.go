package wire

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// spoken is a connection on which all that is in it comes, and to which all may be written.
type spoken struct {
	net.Conn
	in *bytes.Reader
}

func (c spoken) Read(p []byte) (int, error)     { return c.in.Read(p) }
func (spoken) Write(p []byte) (int, error)      { return len(p), nil }
func (spoken) SetReadDeadline(time.Time) error  { return nil }
func (spoken) SetWriteDeadline(time.Time) error { return nil }
func (spoken) Close() error                     { return nil }
func (spoken) RemoteAddr() net.Addr             { return nil }
func (spoken) LocalAddr() net.Addr              { return nil }

// spokenBy returns what a client sends that opens a stream and says messages, a frame each.
func spokenBy(t testing.TB, messages ...proto.Message) *bytes.Buffer {
	t.Helper()
	out := bytes.NewBufferString(http2.ClientPreface)
	client := &stream{id: 1, frames: http2.NewFramer(out, nil)}
	err := errors.Join(client.frames.WriteSettings(), client.headers(false, ":method", "POST", ":scheme", "http", ":path", "/service/Method"))
	for _, m := range messages {
		body, err2 := Encode(m)
		err = errors.Join(err, err2, client.frames.WriteData(1, false, body))
	}
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Thousands of nodes beat, and each goroutine that allocates has to help to collect garbage.
func TestABeatLeavesNoGarbage(t *testing.T) {
	const beats = 1000
	all := make([]proto.Message, beats+1) // AllocsPerRun begins with one more
	for i := range all {
		all[i] = durationpb.New(time.Second)
	}
	beat, err := proto.Marshal(all[0])
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	s := &stream{conn: spoken{in: bytes.NewReader(spokenBy(t, all...).Bytes())}, cancel: cancel, maxMessageBytes: 1 << 10}
	if path, err := s.begin(ctx, time.Minute); err != nil || path != "/service/Method" {
		t.Fatalf("%q is opened: %v", path, err)
	}
	heard := 0
	err = s.RecvMsg(Each{Beat: beat, New: func() proto.Message { return new(durationpb.Duration) }, Take: func(m proto.Message, err error) {
		if m == nil && err == nil {
			heard++
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	made := testing.AllocsPerRun(beats, func() {
		if err := s.readFrame(); err != nil {
			t.Fatal(err)
		}
	})
	if made > 0 || heard != len(all) {
		t.Errorf("of %d beats %d are heard, and each leaves %v objects", len(all), heard, made)
	}
}

// stuck is a connection that takes half of a write, and then more again.
type stuck struct {
	spoken
	written int
}

func (c *stuck) Write(p []byte) (int, error) {
	if c.written++; c.written == 1 {
		return len(p) / 2, os.ErrDeadlineExceeded
	}
	return len(p), nil
}

// What follows a frame that was cut off would be taken for the rest of it.
func TestNothingFollowsAFrameThatWasCutOff(t *testing.T) {
	conn := new(stuck)
	s := &stream{conn: conn, cancel: func() {}, id: 1, windows: windows{100, 100, 100}}
	s.changed.L = &s.mu
	s.frames = http2.NewFramer(&s.out, nil)
	if err := s.SendMsg(wrapperspb.Bytes([]byte("hello"))); err == nil {
		t.Error("it was sent")
	}
	s.end(nil)
	if conn.written != 1 {
		t.Errorf("%d more writes", conn.written-1)
	}
}

// FuzzConnection has a client send anything: the server neither panics nor hangs.
func FuzzConnection(f *testing.F) {
	hello := spokenBy(f, wrapperspb.Bytes([]byte("hello")), wrapperspb.Bytes(make([]byte, 100)))
	f.Add(hello.Bytes())
	client := http2.NewFramer(hello, nil)
	for _, write := range []func() error{
		func() error { return client.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 3}) },
		func() error { return client.WriteWindowUpdate(1, 1) },
		func() error { return client.WritePing(false, [8]byte{1}) },
		func() error { return client.WriteHeaders(http2.HeadersFrameParam{StreamID: 3, EndHeaders: true}) },
		func() error { return client.WriteData(1, true, nil) },
		func() error { return client.WriteRSTStream(1, http2.ErrCodeCancel) },
	} {
		if err := write(); err != nil {
			f.Fatal(err)
		}
		f.Add(hello.Bytes())
	}
	f.Fuzz(func(t *testing.T, sent []byte) {
		for _, s := range []*Server{echo(1 << 10), listen(1<<10, func(proto.Message, error) {})} {
			s.serve(spoken{in: bytes.NewReader(sent)})
		}
	})
}

// serves is a server of one stream, Method.
func serves(maxMessageBytes int, method func(grpc.ServerStream) error) *Server {
	s := &Server{MaxMessageBytes: maxMessageBytes, IdleTimeout: time.Minute, Failed: func(net.Addr, error) {}, Interceptor: func(_ any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
		return serve(nil, stream)
	}}
	handler := func(_ any, stream grpc.ServerStream) error { return method(stream) }
	s.RegisterService(&grpc.ServiceDesc{ServiceName: "service", Streams: []grpc.StreamDesc{{StreamName: "Method", Handler: handler}}}, nil)
	return s
}

// echo gives back what it is told.
func echo(maxMessageBytes int) *Server {
	return serves(maxMessageBytes, func(stream grpc.ServerStream) error {
		for {
			m := new(wrapperspb.BytesValue)
			if err := stream.RecvMsg(m); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
			if err := stream.SendMsg(m); err != nil {
				return err
			}
		}
	})
}

// listen has each message taken after the first, for which an empty one is a beat.
func listen(maxMessageBytes int, take func(proto.Message, error)) *Server {
	return serves(maxMessageBytes, func(stream grpc.ServerStream) error {
		if err := stream.RecvMsg(new(wrapperspb.BytesValue)); err != nil {
			return err
		}
		ended := make(chan error, 1)
		each := Each{New: func() proto.Message { return new(wrapperspb.BytesValue) }, Take: func(m proto.Message, err error) {
			if take(m, err); err != nil {
				ended <- err
			}
		}}
		if err := stream.RecvMsg(each); err != nil {
			return err
		}
		if err := <-ended; !errors.Is(err, io.EOF) {
			return err
		}
		return nil
	})
}
