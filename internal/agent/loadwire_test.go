package agent

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// A real node has processes and cores of its own. Thousands of them in one process, as clients of
// gRPC, would need more of this machine than the agent does that is measured. So they speak gRPC as
// it is on the wire (github.com/grpc/grpc, doc/PROTOCOL-HTTP2.md), and only what the link's streams
// need.

// wire is a connection with one stream.
type wire struct {
	conn net.Conn
	mu   sync.Mutex // for writing
	out  []byte
	http *http2.Framer
}

// openWire opens a stream of a method and says its first message, which may be all that is said.
func openWire(address, method string, hello proto.Message, all bool) (*wire, error) {
	conn, err := net.DialTimeout("tcp", address, time.Second)
	if err != nil {
		return nil, err
	}
	w := &wire{conn: conn}
	var out bytes.Buffer // all in one packet
	out.WriteString(http2.ClientPreface)
	frames := http2.NewFramer(&out, nil)
	var fields bytes.Buffer
	header := hpack.NewEncoder(&fields)
	for _, f := range [][2]string{
		{":method", "POST"}, {":scheme", "http"}, {":path", "/gangd.link.v1.Link/" + method}, {":authority", address},
		{"content-type", "application/grpc"}, {"te", "trailers"},
	} {
		_ = header.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]}) // a buffer takes all
	}
	// What comes back is little, and the windows for it are never renewed.
	_ = frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: math.MaxInt32})
	_ = frames.WriteWindowUpdate(0, math.MaxInt32-65535)
	_ = frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: fields.Bytes(), EndHeaders: true})
	first := appendMessage(nil, hello)
	if all {
		first[4] = byte(http2.FlagDataEndStream)
	}
	out.Write(first)
	w.http = http2.NewFramer(conn, bufio.NewReaderSize(conn, 512))
	w.http.SetReuseFrames()
	if _, err := conn.Write(out.Bytes()); err != nil {
		conn.Close()
		return nil, err
	}
	return w, nil
}

// frameHeader is how many bytes precede what an HTTP/2 frame carries (RFC 9113, 4.1), and
// messageHeader those that precede a message of gRPC's: it is not compressed, and so long.
const frameHeader, messageHeader = 9, 5

// appendMessage appends a frame with one message, of at most 16 KiB.
func appendMessage(to []byte, m proto.Message) []byte {
	start := len(to)
	to, err := proto.MarshalOptions{}.MarshalAppend(append(to, make([]byte, frameHeader+messageHeader)...), m)
	if err != nil {
		panic(err) // it is made here, of valid strings
	}
	frame := to[start:]
	carried := uint32(len(frame) - frameHeader)
	binary.BigEndian.PutUint32(frame, carried<<8|uint32(http2.FrameData))
	binary.BigEndian.PutUint32(frame[5:], 1) // the stream
	binary.BigEndian.PutUint32(frame[frameHeader+1:], carried-messageHeader)
	return to
}

// say writes messages together, as gRPC does with what waits.
func say[M proto.Message](w *wire, all ...M) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.out = w.out[:0]
	for _, m := range all {
		w.out = appendMessage(w.out, m)
	}
	_, err := w.conn.Write(w.out)
	return err
}

// listen hands on the messages that come, and returns when the stream has ended.
func (w *wire) listen(take func([]byte)) error {
	var come []byte
	for {
		f, err := w.http.ReadFrame()
		if err != nil {
			return err
		}
		if data, is := f.(*http2.DataFrame); is {
			come = eachMessage(append(come, data.Data()...), take)
			continue
		}
		w.mu.Lock()
		switch f := f.(type) {
		case *http2.SettingsFrame:
			if !f.IsAck() {
				err = w.http.WriteSettingsAck()
			}
		case *http2.PingFrame:
			if !f.IsAck() {
				err = w.http.WritePing(true, f.Data)
			}
		case *http2.MetaHeadersFrame, *http2.HeadersFrame:
			if f.Header().Flags.Has(http2.FlagHeadersEndStream) {
				err = io.EOF
			}
		case *http2.RSTStreamFrame, *http2.GoAwayFrame:
			err = io.EOF
		}
		w.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// eachMessage hands on those that have come whole, and returns the rest.
func eachMessage(come []byte, take func([]byte)) (rest []byte) {
	for len(come) >= messageHeader {
		end := messageHeader + int(binary.BigEndian.Uint32(come[1:]))
		if len(come) < end {
			break
		}
		take(come[messageHeader:end])
		come = come[end:]
	}
	return come
}

// keepWire keeps a stream until ctx ends. Each time that it is opened hello says its first message,
// and opened is given it; take has the messages that come.
func keepWire(ctx context.Context, address, method string, hello func() proto.Message, opened func(*wire), take func([]byte)) {
	for ; ctx.Err() == nil; <-time.After(100 * time.Millisecond) {
		w, err := openWire(address, method, hello(), false)
		if err != nil {
			continue // the agent is not up
		}
		stop := context.AfterFunc(ctx, func() { w.conn.Close() })
		opened(w)
		_ = w.listen(take) // it is opened anew
		stop()
		w.conn.Close()
	}
}

// wiredKeeper is the stream of a keeper: what it tells is written at once, if there is one.
type wiredKeeper struct {
	now   atomic.Pointer[wire]
	lease atomic.Int64 // when it was renewed, in ns

	mu   sync.Mutex
	last []*linkpb.KeeperReport // how the last run ended: an agent that was told may be gone
}

// Put says reports.
func (k *wiredKeeper) Put(all ...*linkpb.KeeperReport) {
	for _, r := range all {
		switch {
		case r.GetAccepted() != nil:
			k.ending(func() { k.last = nil })
		case r.GetResult() != nil, r.GetEnded() != nil:
			k.ending(func() { k.last = append(k.last, r) })
		}
	}
	if w := k.now.Load(); w != nil {
		_ = say(w, all...) // who comes back says where it stands
	}
}

func (k *wiredKeeper) ending(change func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change()
}

// opened tells the agent of a new stream how the last run ended.
func (k *wiredKeeper) opened(w *wire) {
	k.ending(func() {
		_ = say(w, k.last...)
		k.now.Store(w)
	})
}

// renewed is how long ago its lease was.
func (k *wiredKeeper) renewed() time.Duration {
	return time.Duration(time.Now().UnixNano() - k.lease.Load())
}

// run keeps the stream until ctx ends, as link.RunKeeper does, but keeps what it is told at each renewal to itself.
func (k *wiredKeeper) run(ctx context.Context, address string, hello func() *linkpb.Admit, orders chan<- *linkpb.KeeperOrder) {
	admit := func() proto.Message {
		return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Admit{Admit: hello()}}
	}
	keepWire(ctx, address, "Keeper", admit, k.opened, func(body []byte) {
		o := new(linkpb.KeeperOrder)
		if err := proto.Unmarshal(body, o); err != nil {
			panic(err) // gangd's own
		}
		if o.GetLease() != nil || o.GetLeader() != nil {
			k.Put(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Beat{Beat: &linkpb.KeeperBeat{}}})
		}
		if o.GetLease() != nil {
			k.lease.Store(time.Now().UnixNano())
			return
		}
		select {
		case orders <- o:
		case <-ctx.Done():
		}
	})
}

// plugin is the stream of a plugin, which is told nothing that it would have to answer, but for
// what HTTP/2 asks. There are thousands: one goroutine visits all of them in turn.
type plugin struct {
	address, method string
	hello           func() proto.Message
	beat            []byte // empty for one that says its hello and goes, and comes again

	fd    int // not Go's to wait for; 0 while the stream is not open
	come  []byte
	read  bool // at the last visit
	pause time.Duration
	again time.Time
}

// visits is in how many parts the plugins are visited in the time of a beat.
const visits = 10

// visitAll keeps the streams of plugins until ctx ends. None of their words is left out: where this
// process was held up, they come late, all of them, and most is by how much at most.
func visitAll(ctx context.Context, all []*plugin, most *atomic.Int64) {
	due := time.Now()
	for part := 0; ctx.Err() == nil; part = (part + 1) % visits {
		for i := part; i < len(all); i += visits {
			p := all[i]
			if p.fd != 0 && p.visit() == nil {
				continue
			}
			p.close()
			if time.Now().After(p.again) && p.open() != nil {
				due = time.Now() // the agent is not up
				break
			}
		}
		due = due.Add(link.BeatInterval / visits)
		time.Sleep(time.Until(due))
		most.Store(max(most.Load(), int64(time.Since(due))))
	}
	for _, p := range all {
		p.close()
	}
}

func (p *plugin) close() {
	if p.fd != 0 {
		_ = syscall.Close(p.fd)
	}
	p.fd, p.come = 0, nil
}

// visit reads what has come, each second time, and beats.
func (p *plugin) visit() error {
	if p.read = !p.read; p.read || len(p.beat) == 0 {
		if err := p.answer(); err != nil || len(p.beat) == 0 {
			return err
		}
	}
	_, err := syscall.Write(p.fd, p.beat)
	return err
}

func (p *plugin) open() error {
	w, err := openWire(p.address, p.method, p.hello(), len(p.beat) == 0)
	if err != nil {
		return err
	}
	defer w.conn.Close()
	if len(p.beat) == 0 { // as link.RunDevice has it
		p.pause = min(max(4*p.pause, 2*time.Second), 4*time.Minute)
		p.again = time.Now().Add(p.pause/2 + rand.N(p.pause/2))
	}
	raw, err := w.conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return err
	}
	failed := raw.Control(func(fd uintptr) { p.fd, err = syscall.Dup(int(fd)) })
	return errors.Join(failed, err)
}

// answer reads what has come. A visit is soon enough for that: who asks waits for two seconds.
func (p *plugin) answer() error {
	var buffer [4096]byte
	n, err := syscall.Read(p.fd, buffer[:])
	switch {
	case errors.Is(err, syscall.EAGAIN):
		return nil
	case err != nil:
		return err
	case n == 0:
		return io.EOF
	}
	p.come = append(p.come, buffer[:n]...)
	for len(p.come) >= frameHeader {
		end := frameHeader + int(binary.BigEndian.Uint32(p.come)>>8)
		if len(p.come) < end {
			break
		}
		if err := p.take(p.come[:end]); err != nil {
			return err
		}
		p.come = p.come[end:]
	}
	return nil
}

func (p *plugin) take(frame []byte) error {
	switch kind, first := http2.FrameType(frame[3]), frame[4]&1 != 0; {
	case (kind == http2.FrameSettings || kind == http2.FramePing) && !first:
		if kind == http2.FrameSettings {
			frame = make([]byte, frameHeader)
			frame[3] = byte(kind)
		}
		frame[4] = 1 // an acknowledgement
		_, err := syscall.Write(p.fd, frame)
		return err
	case kind == http2.FrameRSTStream, kind == http2.FrameGoAway, kind == http2.FrameHeaders && first:
		return io.EOF
	}
	return nil
}

// TestTheLinkTakesWhatIsWrittenByHand: the agent hears a host whose streams are not gRPC's.
func TestTheLinkTakesWhatIsWrittenByHand(t *testing.T) {
	events := make(chan link.Event, 100)
	server := link.NewServer(nil, func(e link.Event) { events <- e }, link.Guard{})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = server.Serve(t.Context(), l) }()
	n := simulate(1, nil)
	n.wired = l.Addr().String()
	go visitAll(t.Context(), n.plugins(), new(atomic.Int64))
	orders := make(chan *linkpb.KeeperOrder, 100)
	go new(wiredKeeper).run(t.Context(), l.Addr().String(), func() *linkpb.Admit { return &linkpb.Admit{Lane: "l"} }, orders)
	if first := <-orders; first.GetLeader() == nil {
		t.Errorf("a keeper is told %v first", first)
	}
	silent := time.After(3 * link.SilentAfter)
	for hello, inventory := false, false; ; {
		select {
		case e := <-events:
			switch e := e.(type) {
			case link.DriverHello:
				hello = e.Hello.Host == n.id
			case link.Inventory:
				inventory = len(e.GPUs) == 8
			case link.KeeperReported:
			default:
				t.Fatalf("it is told %T%+v", e, e)
			}
		case <-silent:
			if !hello || !inventory {
				t.Errorf("said hello: %t, told its GPUs: %t", hello, inventory)
			}
			return
		}
	}
}
