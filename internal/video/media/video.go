package media

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"image"
	"io"
	"slices"
	"strings"
	"time"
)

const mp4 = "video/mp4"

// demuxers maps content types to ffmpeg demuxers. Naming one keeps ffmpeg from trying others, such as playlists,
// which refer to more files.
var demuxers = map[string]string{
	mp4:          "mov -ignore_editlist 1", // an edit list can hide frames that some players show
	"video/webm": "matroska",
}

// filterGraph returns the filters that log every frame and produce the samples: first those of the grid, then scene cuts.
func (g grid) filterGraph() string {
	shrinkFilter := func(edge int) string {
		return fmt.Sprintf("scale='max(1,iw*%[1]d/max(%[1]d,max(iw,ih)))':'max(1,ih*%[1]d/max(%[1]d,max(iw,ih)))':flags=area", edge)
	}
	// JPEG is full-range BT.601. ffmpeg 4 cannot convert matrix and range at once, and 5 keeps the old matrix's tag.
	sample := shrinkFilter(g.edge) + ":out_color_matrix=bt601:out_range=tv,format=yuv420p,setparams=colorspace=bt470bg,scale,format=yuvj420p,setsar=1"
	return strings.Join([]string{
		"[0:v:0]settb=AVTB,setpts=PTS-STARTPTS,sidedata=delete,showinfo=checksum=0,split[a][b]",
		// grid.hits needs the time of the next frame, which select cannot see. So setpts starts a new second after
		// each hit, and fps keeps the last frame of every second. It may emit the video's last frame twice.
		fmt.Sprintf("[a]setpts='(st(0,ld(0)+gt(ceil(PTS/%[1]d),ceil(PREV_INPTS/%[1]d)))+0.5)/TB',fps=1:round=down:eof_action=pass,%s,split[grid][c]",
			g.step.Microseconds(), sample),
		// Comparing every frame to find scene cuts is too slow. The allowed number of cuts grows with time, so that
		// early flicker cannot use up all of them.
		fmt.Sprintf("[b]select='not(lt(t-prev_selected_t,0.08))',select='gt(scene,0.3)*lt(selected_n,min(4+t,%d))',metadata=print,%s[cuts]",
			maxCuts, sample),
		"[grid][cuts]concat,setpts=N/TB,split[jpegs][d]",
		fmt.Sprintf("[d]scale=%[1]d:%[1]d:flags=bilinear+full_chroma_int,format=rgba[icons]", iconEdge),
		fmt.Sprintf("[c]select='lte(n,%[1]d)*lt(mod(n*%[2]d,%[1]d),%[2]d)',%s,setsar=1,tile=%[4]dx%[4]d[sheet]",
			g.steps, sheetTiles-1, shrinkFilter(sheetEdge/sheetColumns), sheetColumns),
	}, ";")
}

// decodeVideo decodes and samples an MP4 or WebM file in a single ffmpeg process. It avoids ffprobe, whose start
// alone costs a fifth as much as decoding a short video.
func decodeVideo(ctx context.Context, file io.Reader, kind string, g grid) (clip, error) {
	const iconBytes, asJPEG = 4 * iconEdge * iconEdge, "-threads 1 -c:v mjpeg -q:v 5 -huffman default -f image2pipe"
	log := &output{limit: maxLogBytes}
	packets := &output{limit: 200 * maxPackets}
	jpegs := &output{limit: maxSampleBytes}
	icons := &output{limit: maxSamples * iconBytes}
	sheet := &output{limit: 5 << 20}
	err := runFFmpeg(ctx, file, []*output{log, packets, jpegs, icons, sheet}, strings.Fields(fmt.Sprintf(`
		-hide_banner -loglevel error -nostdin -nostats -filter_threads 1 -filter_complex_threads 1
		-protocol_whitelist file -codec_whitelist %s -max_pixels %d -threads 1 -f %s -i file:/dev/stdin -filter_complex %s
		-map 0:v -map 0:a? -c:v copy -copyinkf -max_muxing_queue_size %d -flush_packets 0 -f framecrc %[7]s pipe:4
		-map [jpegs] -r 1 %[6]s %[7]s pipe:5
		-map [icons] -r 1 -threads 1 -f rawvideo %[7]s pipe:6
		-map [sheet] %[6]s %[7]s pipe:7`, codecs, maxPixels, demuxers[kind], g.filterGraph(), maxPackets, asJPEG, "-map_metadata -1 -map_chapters -1"))...)
	if err != nil {
		return clip{}, err
	}
	// Only the header shows the file's metadata, which may quote a prompt that looks like a log line.
	header, frames, _ := strings.Cut(string(log.data), "\nStream mapping:\n")
	c, times, err := readListings(header, frames, string(packets.data), kind)
	if err != nil {
		return clip{}, err
	}
	var sampled []time.Duration
	for i, at := range times {
		if i == len(times)-1 || g.hits(at, times[i+1]) {
			sampled = append(sampled, at)
		}
	}
	if len(sampled) == g.steps+1 { // otherwise the tiles were chosen for another length or frame rate
		c.sheet = sheet.data
	}
	const endOfImage = "\xff\xd9"
	images := bytes.SplitAfter(jpegs.data, []byte(endOfImage))
	cuts := readCuts(frames)
	count := len(images) - 1
	if count == len(sampled)+len(cuts)+1 {
		sampled = append(sampled, times[len(times)-1])
	}
	sampled = append(sampled, cuts...)
	if count != len(sampled) || len(icons.data) != count*iconBytes {
		return clip{}, unreadable("ffmpeg produced %d samples, want %d", count, len(sampled))
	}
	for i, at := range sampled {
		c.stills = append(c.stills, still{at, images[i], &image.RGBA{Pix: icons.data[i*iconBytes:][:iconBytes], Stride: 4 * iconEdge, Rect: iconRect}})
	}
	slices.SortStableFunc(c.stills, func(a, b still) int { return cmp.Compare(a.at, b.at) })
	c.stills = slices.CompactFunc(c.stills, func(a, b still) bool { return a.at == b.at })
	return c, nil
}

// isTruncatedMP4 reports whether media data extends past the end of the file. ffmpeg accepts that if no frame is split.
func isTruncatedMP4(file io.ReaderAt) bool {
	var header [16]byte
	for at, boxes := int64(0), 0; boxes < 2*maxPackets; boxes++ {
		n, _ := file.ReadAt(header[:], at)
		size := int64(binary.BigEndian.Uint32(header[:]))
		if size == 1 {
			size = int64(binary.BigEndian.Uint64(header[8:]))
		}
		if n < 8 || size < 8 {
			break
		}
		at += size
		if _, err := file.ReadAt(header[:1], at-1); err == io.EOF {
			return string(header[4:8]) == "mdat"
		}
	}
	return false
}
