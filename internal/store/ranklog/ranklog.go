// Package ranklog stores the output of a gang's ranks in the blob store and reads it back.
//
// Keepers write to the store directly, so log volume never reaches the leader or Consul. The log of
// one member in one attempt is a series of segments:
//
//	logs/HOUR/GANG/ATTEMPT/FIRSTRANK.SEGMENT
//
// HOUR is when the gang was accepted, which lets Expire find old logs without listing new ones. A
// segment is a text file with one "MICROSECONDS RANK KIND TEXT" record per line. A carriage return at
// the end of TEXT means that no newline followed it.
//
// While a segment grows, each upload stores only its new records, as a piece:
//
//	logs/HOUR/GANG/ATTEMPT/FIRSTRANK.SEGMENT.OFFSET
//
// The segment is stored in place of its pieces when it is full, has maxPieces, or ends the log. A byte is
// therefore sent twice at most, a long log has few objects, and a reader's position stays valid.
// Keepers of release 0.5 store no pieces, and replace the newest segment as it grows.
//
// Lines that the ranks are still writing, such as progress bars, are kept apart, so that their
// updates do not count toward the size limit:
//
//	logs/HOUR/GANG/ATTEMPT/FIRSTRANK.unfinished
//
// Its first line is the position in the log that they follow, and the others are records.
package ranklog

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

const (
	root       = "logs/"
	hourLayout = "2006-01-02T15"

	// maxTextBytes is the length at which a line is split.
	maxTextBytes = 8 << 10
	segmentBytes = 256 << 10
	// maxSegments limits a member's log to its first segment and the newest ones, 1 GiB in all.
	maxSegments = 4096
	maxPieces   = 32

	// A record has one of these terminators.
	lineEnd    = "\n"
	partialEnd = "\r\n"
)

// endKind is the kind of the last record of a complete log. Readers do not return that record.
const endKind gang.LogKind = "end"

// Prefix returns the key prefix of an attempt's logs.
func Prefix(id gang.ID, acceptedMillis int64, attempt int) string {
	return fmt.Sprintf("%s%s/%s/%d/", root, time.UnixMilli(acceptedMillis).UTC().Format(hourLayout), id, attempt)
}

func segmentKey(prefix string, firstRank, segment int) string {
	return fmt.Sprintf("%s%04d.%010d", prefix, firstRank, segment)
}

func pieceKey(prefix string, firstRank, segment, offset int) string {
	return fmt.Sprintf("%s.%06d", segmentKey(prefix, firstRank, segment), offset)
}

func unfinishedKey(prefix string, firstRank int) string {
	return fmt.Sprintf("%s%04d.unfinished", prefix, firstRank)
}

// appendHeader encodes the part of a record that precedes its text.
func appendHeader(to []byte, at time.Time, rank int, kind gang.LogKind) []byte {
	to = append(strconv.AppendInt(to, at.UnixMicro(), 10), ' ')
	to = append(strconv.AppendInt(to, int64(rank), 10), ' ')
	return append(append(to, kind...), ' ')
}

func appendRecord(to []byte, at time.Time, rank int, kind gang.LogKind, text []byte, terminator string) []byte {
	to = appendHeader(to, at, rank, kind)
	to = append(to, text...)
	return append(to, terminator...)
}

// parseRecord decodes a record with its newline.
func parseRecord(record string) (gang.LogLine, bool) {
	fields := strings.SplitN(strings.TrimSuffix(record, "\n"), " ", 4)
	if len(fields) != 4 {
		return gang.LogLine{}, false
	}
	micros, timeErr := strconv.ParseUint(fields[0], 10, 56) // 56 bits keep the time within the years that RFC 3339 can express
	rank, rankErr := strconv.ParseUint(fields[1], 10, 16)
	line := gang.LogLine{Time: time.UnixMicro(int64(micros)).UTC(), Rank: int(rank), Kind: gang.LogKind(fields[2])}
	line.Text, line.Partial = strings.CutSuffix(fields[3], "\r")
	return line, timeErr == nil && rankErr == nil
}
