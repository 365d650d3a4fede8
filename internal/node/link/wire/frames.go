package wire

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net/url"
	"strconv"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// initialWindowBytes is that of a connection, and of a stream unless settings say otherwise (RFC 9113, 6.9.2).
const initialWindowBytes = 65535

// windows is how many bytes a client takes: on its stream, of which the settings gave initial, and on the
// connection.
type windows struct{ stream, initial, conn int64 }

// begin waits until the client opens its stream, and returns the path of the method.
func (s *stream) begin(ctx context.Context, idle time.Duration) (string, error) {
	s.changed.L = &s.mu
	s.allowed = aheadBytes
	s.windows = windows{initialWindowBytes, initialWindowBytes, initialWindowBytes}
	in := bufio.NewReaderSize(s.conn, readBytes)
	s.frames = http2.NewFramer(&s.out, in)
	s.frames.SetReuseFrames()
	s.frames.SetMaxReadFrameSize(maxFrameBytes)
	if err := s.conn.SetReadDeadline(time.Now().Add(idle)); err != nil {
		return "", err
	}
	preface := make([]byte, len(http2.ClientPreface))
	if _, err := io.ReadFull(in, preface); err != nil || string(preface) != http2.ClientPreface {
		return "", errors.Join(errNoHTTP2, err)
	}
	err := s.write(func() error {
		return errors.Join(s.frames.WriteSettings(
			http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: 1},
			http2.Setting{ID: http2.SettingInitialWindowSize, Val: aheadBytes},
			http2.Setting{ID: http2.SettingMaxHeaderListSize, Val: maxHeaderBytes},
		), s.frames.WriteWindowUpdate(0, windowBytes-initialWindowBytes))
	})
	if err := errors.Join(err, s.conn.SetReadDeadline(time.Now().Add(idle))); err != nil {
		return "", err
	}
	return s.open(ctx, idle)
}

var errNoHTTP2 = errors.New("the client does not speak HTTP/2")

func (s *stream) open(ctx context.Context, idle time.Duration) (string, error) {
	s.frames.MaxHeaderListSize = maxHeaderBytes
	s.frames.ReadMetaHeaders = hpack.NewDecoder(4096, nil) // RFC 9113, 6.5.2
	for {
		f, err := s.frames.ReadFrame()
		if err != nil {
			return "", err
		}
		if head, is := f.(*http2.MetaHeadersFrame); is {
			s.frames.ReadMetaHeaders = nil // there are no others that matter
			s.id, s.halfClosed = head.StreamID, head.StreamEnded()
			fields := make(metadata.MD)
			for _, f := range head.RegularFields() {
				fields.Append(f.Name, f.Value)
			}
			s.ctx = metadata.NewIncomingContext(ctx, fields)
			return head.PseudoValue("path"), s.conn.SetReadDeadline(time.Now().Add(idle))
		}
		if err := s.obey(f); err != nil {
			return "", err
		}
	}
}

// read takes frames until the client has left, or the stream has ended and it had time to. What it said
// before still counts.
func (s *stream) read() {
	for s.readFrame() == nil {
	}
	s.cancel()
	s.mu.Lock()
	s.left = true
	s.changed.Broadcast()
	s.mu.Unlock()
	s.handOn() // that there are no more
}

func (s *stream) readFrame() error {
	f, err := s.frames.ReadFrame()
	if err != nil {
		return err
	}
	if err := s.obey(f); err != nil {
		return err
	}
	if _, is := f.(*http2.DataFrame); is {
		s.handOn()
	}
	return nil
}

var (
	errLeft      = errors.New("the client has ended the stream")
	errStrayData = errors.New("data came that belongs to no open stream, or does not fit into its window")
	errFlood     = errors.New("the client asks for answers without end")
)

// obey does what a frame asks for.
func (s *stream) obey(f http2.Frame) error {
	switch f := f.(type) {
	case *http2.DataFrame:
		if len(f.Data()) > 0 { // others cost the client nothing
			s.asked = 0
		}
		return errors.Join(s.data(f), s.allow(f.Length))
	case *http2.WindowUpdateFrame:
		s.widen(f)
	case *http2.SettingsFrame:
		if !f.IsAck() {
			s.resize(f)
			return s.answer(s.frames.WriteSettingsAck)
		}
	case *http2.PingFrame:
		if !f.IsAck() {
			return s.answer(func() error { return s.frames.WritePing(true, f.Data) })
		}
	case *http2.HeadersFrame:
		if f.StreamID != s.id {
			return s.answer(func() error { return s.frames.WriteRSTStream(f.StreamID, http2.ErrCodeRefusedStream) })
		}
		return errLeft // a client of gRPC has no trailers
	case *http2.RSTStreamFrame:
		if f.StreamID == s.id {
			return errLeft
		}
	}
	return nil
}

// answer sends a frame that the client has asked for.
func (s *stream) answer(frame func() error) error {
	if s.asked++; s.asked > maxAsked {
		return errFlood
	}
	return s.write(frame)
}

// allow lets the client send more on the connection, now and then, for the bytes that came.
func (s *stream) allow(came uint32) error {
	if s.taken += came; s.taken < windowBytes/2 {
		return nil
	}
	more := s.taken
	s.taken = 0
	return s.write(func() error {
		return s.frames.WriteWindowUpdate(0, more)
	})
}

// widen lets more be sent.
func (s *stream) widen(f *http2.WindowUpdateFrame) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.StreamID == 0 {
		s.windows.conn += int64(f.Increment)
	} else if f.StreamID == s.id {
		s.windows.stream += int64(f.Increment)
	}
	s.changed.Broadcast()
}

// resize changes the window of the stream with its initial size (RFC 9113, 6.9.2).
func (s *stream) resize(f *http2.SettingsFrame) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if size, told := f.Value(http2.SettingInitialWindowSize); told {
		s.windows.stream += int64(size) - s.windows.initial
		s.windows.initial = int64(size)
		s.changed.Broadcast()
	}
}

// reserve waits until some of so many bytes of a message may be sent, and returns how many. Late is the timer
// of the message, once it had to wait: a client may not take it byte by byte.
func (s *stream) reserve(bytes int, late **time.Timer) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for !s.left {
		if n := min(int64(bytes), s.windows.stream, s.windows.conn, maxFrameBytes); n > 0 {
			s.windows.stream -= n
			s.windows.conn -= n
			return int(n), nil
		}
		if *late == nil {
			*late = time.AfterFunc(writeWithin, func() { s.stop(0) })
		}
		s.changed.Wait()
	}
	return 0, errEnded
}

// write sends frames.
func (s *stream) write(frames func() error) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.torn {
		return errEnded
	}
	return s.flush(frames())
}

// flush sends the frames that were written, or gives the connection up where err says that they were not.
// The caller holds writing.
func (s *stream) flush(err error) error {
	if now := time.Now(); err == nil && now.Add(writeWithin).After(s.writeBy) { // not each time: it is dear
		s.writeBy = now.Add(2 * writeWithin)
		err = s.conn.SetWriteDeadline(s.writeBy)
	}
	if err == nil {
		_, err = s.conn.Write(s.out.Bytes())
	}
	s.out.Reset()
	if s.out.Cap() > keptBytes {
		s.out = bytes.Buffer{}
	}
	if err != nil {
		s.torn = true
		s.stop(0)
	}
	return err
}

// responseHeaders precede all messages. They are pairs of a name and a value.
var responseHeaders = []string{":status", "200", "content-type", "application/grpc"}

// trailers follow them, and say how the stream ended.
func trailers(why error) []string {
	s, told := status.FromError(why)
	if !told {
		s = status.FromContextError(why)
	}
	text := s.Message()
	return []string{
		"grpc-status", strconv.Itoa(int(s.Code())),
		"grpc-message", url.PathEscape(text[:min(len(text), maxReasonBytes)]),
	}
}

// headers writes fields, given as pairs.
func (s *stream) headers(last bool, fields ...string) error {
	var block bytes.Buffer
	header := hpack.NewEncoder(&block)
	header.SetMaxDynamicTableSize(0) // then it matters to nobody how large the client's is
	for i := 0; i < len(fields); i += 2 {
		if err := header.WriteField(hpack.HeaderField{Name: fields[i], Value: fields[i+1]}); err != nil {
			return err
		}
	}
	return s.frames.WriteHeaders(http2.HeadersFrameParam{StreamID: s.id, BlockFragment: block.Bytes(), EndHeaders: true, EndStream: last})
}
