// Package ranklog stores the output of a gang's ranks in the blob store and reads it back.
//
// Keepers write to the store directly, so log volume never reaches the leader or Consul. The log of
// one member in one attempt is a series of segments:
//
//	logs/HOUR/GANG/ATTEMPT/FIRSTRANK.SEGMENT
//
// HOUR is when the gang was accepted, which lets Expire find old logs without listing new ones. A
// segment is a text file with one "MICROSECONDS RANK KIND TEXT" record per line. The newest segment
// is replaced as it grows and is only ever appended to, so a reader's offset stays valid. A carriage
// return at the end of TEXT means that no newline followed it.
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
)

// end is the last record of a complete log. Readers do not return it.
const end gang.LogKind = "end"

// Prefix returns the key prefix of an attempt's logs.
func Prefix(id gang.ID, acceptedMillis int64, attempt int) string {
	return fmt.Sprintf("%s%s/%s/%d/", root, time.UnixMilli(acceptedMillis).UTC().Format(hourLayout), id, attempt)
}

func segmentKey(prefix string, firstRank, segment int) string {
	return fmt.Sprintf("%s%04d.%010d", prefix, firstRank, segment)
}

func unfinishedKey(prefix string, firstRank int) string {
	return fmt.Sprintf("%s%04d.unfinished", prefix, firstRank)
}

func appendRecord(to []byte, at time.Time, rank int, kind gang.LogKind, text []byte, partial bool) []byte {
	to = append(strconv.AppendInt(to, at.UnixMicro(), 10), ' ')
	to = append(strconv.AppendInt(to, int64(rank), 10), ' ')
	to = append(append(to, kind...), ' ')
	to = append(to, text...)
	if partial {
		to = append(to, '\r')
	}
	return append(to, '\n')
}

// parseRecord decodes a record with its newline.
func parseRecord(record string) (gang.LogLine, bool) {
	fields := strings.SplitN(strings.TrimSuffix(record, "\n"), " ", 4)
	if len(fields) != 4 {
		return gang.LogLine{}, false
	}
	micros, timeErr := strconv.ParseUint(fields[0], 10, 56) // within the years that RFC 3339 can express
	rank, rankErr := strconv.ParseUint(fields[1], 10, 16)
	line := gang.LogLine{Time: time.UnixMicro(int64(micros)).UTC(), Rank: int(rank), Kind: gang.LogKind(fields[2])}
	line.Text, line.Partial = strings.CutSuffix(fields[3], "\r")
	return line, timeErr == nil && rankErr == nil
}
