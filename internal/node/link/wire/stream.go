package wire

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// stream is a connection with its one stream. It implements grpc.ServerStream. One goroutine reads all
// frames: so the end of a client is noticed whatever its handler does, but for one that takes Each message, and
// waits.
type stream struct {
	conn            net.Conn
	ctx             context.Context
	cancel          context.CancelFunc
	id              uint32
	maxMessageBytes int
	taken           uint32 // bytes that came since the client was last allowed more on the connection
	asked           int    // frames that were answered since the last data

	taking sync.Mutex                 // for what follows. It is taken before the others.
	take   func(proto.Message, error) // each message; nil where who wants one asks for it
	into   func(body []byte) proto.Message

	mu         sync.Mutex // for what follows
	changed    sync.Cond
	in         bytes.Buffer // what was received, and nobody has taken
	heard      bool         // there was one
	halfClosed bool         // the client has sent all
	left       bool         // the client has gone
	allowed    int          // bytes that the client may still send
	ended      bool         // no message is taken any more, and none begun
	sending    bool         // a message is under way
	windows    windows

	writing  sync.Mutex // for what follows, and the connection. It is taken before mu.
	frames   *http2.Framer
	out      bytes.Buffer
	writeBy  time.Time // the deadline of writes
	torn     bool      // a write failed: what follows would be taken for the rest of a frame
	answered bool      // with the headers that precede all messages
}

var errEnded = status.Error(codes.Canceled, "the stream has ended")

// messageHeader is how many bytes precede a message: whether it is compressed, and its length.
const messageHeader = 5

// Encoded is a message as it is sent.
type Encoded []byte

// Encode prepares a message.
func Encode(m proto.Message) (Encoded, error) {
	out, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, messageHeader), m)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "encode a %T: %v", m, err)
	}
	binary.BigEndian.PutUint32(out[1:], uint32(len(out)-messageHeader))
	return out, nil
}

// Passing gives SendMsg a message that is left out where it would have to wait, since another one is under way
// or the client takes no more. Nothing else is sent between its call and what it returns, which fits into a frame.
type Passing func() (Encoded, error)

// SendMsg implements grpc.ServerStream. It takes proto.Message and Passing.
func (s *stream) SendMsg(m any) error {
	if passing, is := m.(Passing); is {
		return s.pass(passing)
	}
	rest, err := Encode(m.(proto.Message))
	if err != nil {
		return err
	}
	if !s.startSending() {
		return errEnded
	}
	defer s.stopSending()
	var late *time.Timer
	defer func() {
		if late != nil {
			late.Stop()
		}
	}()
	for len(rest) > 0 {
		n, err := s.reserve(len(rest), &late)
		if err == nil {
			err = s.write(func() error { return s.dataFrame(rest[:n]) })
		}
		if err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

func (s *stream) pass(message Passing) error {
	if !s.writing.TryLock() {
		return nil
	}
	defer s.writing.Unlock()
	if s.torn {
		return errEnded
	}
	m, err := message()
	if err != nil || !s.fits(len(m)) {
		return err
	}
	return s.flush(s.dataFrame(m))
}

// fits reserves room for a whole message, if there is, and no other one is under way.
func (s *stream) fits(bytes int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended || s.left || s.sending || int64(bytes) > min(s.windows.stream, s.windows.conn, maxFrameBytes) {
		return false
	}
	s.windows.stream -= int64(bytes)
	s.windows.conn -= int64(bytes)
	return true
}

func (s *stream) startSending() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sending = !s.ended
	return s.sending
}

func (s *stream) stopSending() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sending = false
	if s.ended { // which waits for that
		s.changed.Broadcast()
	}
}

// dataFrame writes a part of a message.
func (s *stream) dataFrame(part []byte) error {
	if !s.answered {
		s.answered = true
		if err := s.headers(false, responseHeaders...); err != nil {
			return err
		}
	}
	return s.frames.WriteData(s.id, false, part)
}

// Each is given to RecvMsg, once, instead of a message. The goroutine that reads the connection then takes the
// messages: where there are thousands of clients, it matters that no other one waits for each.
type Each struct {
	// New makes what the next message is decoded into.
	New func() proto.Message
	// Beat is the encoding of a message that is only a sign of life: the empty one, where it is not set. It is
	// not decoded, which would leave garbage.
	Beat []byte
	// Take gets every message, and nil for a beat; and at last the error after which there are no more, which is
	// io.EOF where the client has sent all. While it runs nothing is read from the connection.
	Take func(m proto.Message, err error)
}

// RecvMsg implements grpc.ServerStream. It takes proto.Message and Each.
func (s *stream) RecvMsg(m any) error {
	if each, is := m.(Each); is {
		s.taking.Lock()
		s.take = each.Take
		s.into = func(body []byte) proto.Message {
			if bytes.Equal(body, each.Beat) {
				return nil
			}
			return each.New()
		}
		s.taking.Unlock()
		s.handOn() // what has come already
		return nil
	}
	into := func([]byte) proto.Message { return m.(proto.Message) }
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		if _, found, err := s.next(into); found || err != nil {
			return err
		}
		s.changed.Wait()
	}
}

// handOn gives what has come to who takes each message.
func (s *stream) handOn() {
	s.taking.Lock()
	defer s.taking.Unlock()
	for s.take != nil {
		s.mu.Lock()
		m, found, err := s.next(s.into)
		s.mu.Unlock()
		take := s.take
		if err != nil {
			m, s.take = nil, nil
		} else if !found {
			return
		}
		take(m, err)
	}
}

// next decodes the next message into what into gives for it, if it has come whole. The caller holds mu, which
// is released where the client is to be allowed more.
func (s *stream) next(into func(body []byte) proto.Message) (m proto.Message, found bool, err error) {
	for !s.ended {
		body, err := s.message()
		switch {
		case err != nil:
			return nil, false, err
		case body != nil:
			m := into(body)
			return m, true, s.decode(body, m)
		case s.halfClosed:
			return nil, false, io.EOF
		case s.left:
			return nil, false, errEnded
		}
		more := s.more()
		if more == 0 {
			return nil, false, nil
		}
		s.mu.Unlock()
		err = s.write(func() error { return s.frames.WriteWindowUpdate(s.id, more) })
		s.mu.Lock()
		if err != nil {
			return nil, false, err
		} // or else something may have come meanwhile
	}
	return nil, false, errEnded
}

// message is the next one, without its header; nil where it has not come whole.
func (s *stream) message() ([]byte, error) {
	come := s.in.Bytes()
	if len(come) < messageHeader {
		return nil, nil
	}
	size := int64(binary.BigEndian.Uint32(come[1:]))
	switch {
	case come[0] != 0:
		return nil, status.Error(codes.Unimplemented, "messages are not to be compressed")
	case size > int64(s.maxMessageBytes):
		return nil, status.Errorf(codes.ResourceExhausted, "a message has %d bytes, and may have %d", size, s.maxMessageBytes)
	case int64(len(come)) < messageHeader+size:
		return nil, nil
	}
	return come[messageHeader : messageHeader+size], nil
}

// decode takes the message whose body that is out of what was received. Into is nil where nobody reads it.
func (s *stream) decode(body []byte, into proto.Message) (err error) {
	if into != nil {
		err = proto.Unmarshal(body, into)
	}
	s.in.Next(messageHeader + len(body))
	if s.in.Len() == 0 && s.in.Cap() > keptBytes {
		s.in = bytes.Buffer{}
	}
	if err != nil {
		return status.Errorf(codes.Internal, "decode a %T: %v", into, err)
	}
	return nil
}

// data takes in what the client has sent.
func (s *stream) data(f *http2.DataFrame) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.StreamID != s.id || s.halfClosed {
		return errStrayData
	}
	if s.allowed -= int(f.Length); s.allowed < 0 {
		return errStrayData
	}
	if !s.ended { // or else nobody takes it
		s.in.Write(f.Data())
		s.changed.Broadcast()
	}
	switch s.halfClosed = f.StreamEnded(); {
	case s.ended:
	case s.halfClosed:
		return s.conn.SetReadDeadline(time.Now().Add(restWithin))
	case !s.heard && s.whole():
		s.heard = true
		return s.conn.SetReadDeadline(time.Time{})
	}
	return nil
}

// more is what the client is to be allowed beyond what it is, so that the next message can come whole.
func (s *stream) more() uint32 {
	next := messageHeader
	if come := s.in.Bytes(); len(come) >= messageHeader {
		next += int(binary.BigEndian.Uint32(come[1:]))
	}
	has := s.in.Len() + s.allowed
	if has >= max(next, aheadBytes/2) {
		return 0
	}
	lack := max(next, aheadBytes) - has
	s.allowed += lack
	return uint32(lack)
}

// whole reports whether the next message has come whole, or cannot be taken.
func (s *stream) whole() bool {
	body, err := s.message()
	return body != nil || err != nil
}

// end tells the client how its stream ended, after a message that is under way. It has a moment to read
// that.
func (s *stream) end(why error) {
	s.stop(leaveWithin)
	defer s.handOn() // that there are no more
	if !s.settled() {
		return
	}
	_ = s.write(func() error { // it may have left
		last := trailers(why)
		if !s.answered {
			last = append(slices.Clone(responseHeaders), last...)
		}
		return errors.Join(s.headers(true, last...), s.frames.WriteGoAway(s.id, http2.ErrCodeNo, nil))
	})
}

// settled waits until no message is under way, and reports whether the client is still there.
func (s *stream) settled() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.sending && !s.left {
		s.changed.Wait()
	}
	return !s.left
}

// stop ends the stream on this side, and the connection after wait.
func (s *stream) stop(wait time.Duration) {
	s.cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ended || wait == 0 { // an end at once is not put off
		_ = s.conn.SetReadDeadline(time.Now().Add(wait)) // it fails where the connection has ended
	}
	s.ended = true
	s.changed.Broadcast()
}

// Context implements grpc.ServerStream.
func (s *stream) Context() context.Context { return s.ctx }

var errNoMetadata = status.Error(codes.Unimplemented, "the answer carries no metadata")

// SetHeader implements grpc.ServerStream: it has none.
func (s *stream) SetHeader(metadata.MD) error { return errNoMetadata }

// SendHeader implements grpc.ServerStream: it has none.
func (s *stream) SendHeader(metadata.MD) error { return errNoMetadata }

// SetTrailer implements grpc.ServerStream: it has none but how the stream ended.
func (s *stream) SetTrailer(metadata.MD) {}
