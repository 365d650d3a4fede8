package runner

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

const (
	// sendQueueLength is the maximum number of lines waiting to be written.
	sendQueueLength = 64

	// SendTimeout limits both how long Send waits for space in the queue, and how long writing one line may take. A
	// peer that reads nothing for that long is considered dead.
	SendTimeout = 10 * time.Second

	// closeTimeout limits how long Close spends writing the queued lines.
	closeTimeout = 2 * time.Second
)

// ErrSlowPeer is returned by Send if the peer has not read for SendTimeout. The connection is then closed.
var ErrSlowPeer = errors.New("peer is not reading")

// Conn is one end of a runner's socket. Send and Close may be called from several goroutines, Receive from one.
type Conn struct {
	nc     net.Conn
	reader *bufio.Reader
	side   Receiver // this end's side, which is the receiver of the messages that it reads

	queue   chan []byte
	closing chan struct{} // closed by Close: the writer flushes the queue, then exits
	done    chan struct{} // closed when the writer has exited
	once    sync.Once
	failure error // why the writer exited; read only after done is closed
}

// NewConn takes ownership of a connected socket. self is the caller's side, so a keeper passes ToKeeper.
func NewConn(nc net.Conn, self Receiver) *Conn {
	c := &Conn{
		nc:      nc,
		reader:  bufio.NewReaderSize(nc, 64<<10),
		side:    self,
		queue:   make(chan []byte, sendQueueLength),
		closing: make(chan struct{}),
		done:    make(chan struct{}),
	}
	go c.write()
	return c
}

// Send queues a message, waiting at most SendTimeout for space. It returns before the message is written. A failed
// write is returned by the next Send, and makes Receive fail.
func (c *Conn) Send(m Message) error {
	line, err := c.encode(m)
	if err != nil {
		return err
	}
	timeout := time.NewTimer(SendTimeout)
	defer timeout.Stop()
	select {
	case c.queue <- line:
		return nil
	case <-c.closing:
		return fmt.Errorf("send %s: %w", m.Type(), net.ErrClosed)
	case <-c.done:
		return fmt.Errorf("send %s: %w", m.Type(), c.failure)
	case <-timeout.C:
		c.nc.Close()
		return fmt.Errorf("send %s: %w for %v", m.Type(), ErrSlowPeer, SendTimeout)
	}
}

// TrySend is like Send, but never blocks, and messages stay in order. A full queue means that the peer has not read
// for a long time, so it is considered dead, and the connection is closed.
func (c *Conn) TrySend(m Message) error {
	line, err := c.encode(m)
	if err != nil {
		return err
	}
	select {
	case c.queue <- line:
		return nil
	default:
		c.nc.Close()
		return fmt.Errorf("send %s: %w: %d messages queued", m.Type(), ErrSlowPeer, sendQueueLength)
	}
}

// encode encodes a message as a line. It fails if the connection is closed, even if the queue has space.
func (c *Conn) encode(m Message) ([]byte, error) {
	line, err := Encode(m)
	if err != nil {
		return nil, err
	}
	select {
	case <-c.closing:
		return nil, fmt.Errorf("send %s: %w", m.Type(), net.ErrClosed)
	case <-c.done:
		return nil, fmt.Errorf("send %s: %w", m.Type(), c.failure)
	default:
		return line, nil
	}
}

// Receive waits for the next message. It returns io.EOF if the peer has closed the connection between two messages,
// and an error that wraps ErrProtocol if the peer sent an invalid message.
func (c *Conn) Receive() (Message, error) {
	line, err := c.readLine()
	if err != nil {
		return nil, err
	}
	return Decode(c.side, line)
}

// SetReceiveDeadline makes Receive fail with os.ErrDeadlineExceeded if it has not finished by t. Zero means no deadline.
func (c *Conn) SetReceiveDeadline(t time.Time) error { return c.nc.SetReadDeadline(t) }

// Close flushes the queue, for at most two seconds, and closes the socket. Later calls wait for the first one.
func (c *Conn) Close() error {
	c.once.Do(func() { close(c.closing) })
	<-c.done
	if errors.Is(c.failure, net.ErrClosed) {
		return nil
	}
	return c.failure
}

func (c *Conn) readLine() ([]byte, error) {
	var line []byte
	for {
		part, err := c.reader.ReadSlice('\n')
		if len(line)+len(part) > MaxLine {
			return nil, fmt.Errorf("%w: a line of more than %d bytes", ErrProtocol, MaxLine)
		}
		line = append(line, part...)
		switch {
		case err == nil:
			return line, nil
		case errors.Is(err, bufio.ErrBufferFull):
		case errors.Is(err, io.EOF) && len(line) > 0:
			return nil, fmt.Errorf("read from the %s's peer, in the middle of a line: %w", c.side, io.ErrUnexpectedEOF)
		case errors.Is(err, io.EOF):
			return nil, io.EOF
		default:
			return nil, fmt.Errorf("read from the %s's peer: %w", c.side, err)
		}
	}
}

func (c *Conn) write() {
	c.failure = c.writeQueue()
	c.nc.Close()
	close(c.done)
}

// writeQueue writes queued lines until a write fails. It returns net.ErrClosed once Close was called and the queue is empty.
func (c *Conn) writeQueue() error {
	for {
		select {
		case line := <-c.queue:
			if err := c.writeLine(line, time.Now().Add(SendTimeout)); err != nil {
				return err
			}
		case <-c.closing:
			return c.flush(time.Now().Add(closeTimeout))
		}
	}
}

func (c *Conn) flush(deadline time.Time) error {
	for {
		select {
		case line := <-c.queue:
			if err := c.writeLine(line, deadline); err != nil {
				return err
			}
		default:
			return net.ErrClosed
		}
	}
}

func (c *Conn) writeLine(line []byte, deadline time.Time) error {
	if err := c.nc.SetWriteDeadline(deadline); err != nil {
		return fmt.Errorf("set the write deadline of a runner socket: %w", err)
	}
	if _, err := c.nc.Write(line); err != nil {
		return fmt.Errorf("write to a runner socket: %w", err)
	}
	return nil
}
