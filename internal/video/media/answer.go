package media

import (
	"encoding/json"
	"math"
	"time"
)

// wanted are the entries of ffprobe's answer that are read. Versions of ffmpeg before 6 call the
// duration of a frame pkt_duration_time.
const wanted = "frame=media_type,width,height,best_effort_timestamp_time,duration_time,pkt_duration_time:" +
	"stream=codec_type,nb_frames,nb_read_packets:stream_side_data=rotation:format=duration"

// answer is what ffprobe says of a file, with times in seconds.
type answer struct {
	Frames  []frame
	Streams []stream
	Format  struct {
		Duration float64 `json:",string"` // by the file's own account
	}
}

type frame struct {
	Kind          string `json:"media_type"`
	Width, Height int
	At            float64 `json:"best_effort_timestamp_time,string"`
	Lasts         float64 `json:"duration_time,string"`
	LastsOld      float64 `json:"pkt_duration_time,string"`
}

type stream struct {
	Kind     string `json:"codec_type"`
	Frames   int    `json:"nb_frames,string"` // by the file's own account, if it has one
	Packets  int    `json:"nb_read_packets,string"`
	SideData []struct {
		Rotation float64 // in degrees
	} `json:"side_data_list"`
}

// readAnswer gives what ffprobe found, all but samples, and the time of each frame. A file that is
// cut off between two frames shows only in what it says of itself.
func readAnswer(text []byte) (Clip, []time.Duration, error) {
	var a answer
	if err := json.Unmarshal(text, &a); err != nil {
		return Clip{}, nil, unreadable("cannot parse ffprobe output: %v", err)
	}
	track, err := a.track()
	if err != nil {
		return Clip{}, nil, err
	}
	clip, times, err := a.pictures()
	switch {
	case err != nil:
		return Clip{}, nil, err
	case clip.Frames < track.Frames:
		return Clip{}, nil, unreadable("found %d of %d frames: the file may be truncated", clip.Frames, track.Frames)
	case a.Format.Duration > 1.1*clip.Duration.Seconds()+1: // sound may go on for a moment
		return Clip{}, nil, unreadable("the declared duration is %.1f s, but the frames cover %.1f s", a.Format.Duration, clip.Duration.Seconds())
	}
	for _, data := range track.SideData {
		if math.Abs(math.Mod(data.Rotation, 180)) == 90 {
			clip.Width, clip.Height = clip.Height, clip.Width
		}
	}
	return clip, times, nil
}

// track is the one stream of pictures. Where there are more, players choose.
func (a answer) track() (stream, error) {
	var tracks []stream
	packets := 0
	for _, s := range a.Streams {
		if packets += s.Packets; s.Kind == "video" {
			tracks = append(tracks, s)
		}
	}
	switch {
	case len(tracks) != 1:
		return stream{}, unreadable("found %d video tracks, expected one", len(tracks))
	case packets >= maxPackets:
		return stream{}, unreadable("more than %d video and audio packets", maxPackets)
	}
	return tracks[0], nil
}

func (a answer) pictures() (clip Clip, times []time.Duration, err error) {
	var first, last float64
	for _, f := range a.Frames {
		if f.Kind != "video" {
			continue
		}
		if clip.Frames == 0 {
			clip.Width, clip.Height, first, last = f.Width, f.Height, f.At, f.At
		}
		end := f.At - first + max(f.Lasts, f.LastsOld, 0)
		switch {
		case f.Width < 1 || f.Height < 1 || f.Width > maxPixels/f.Height:
			return Clip{}, nil, unreadable("unsupported frame size %dx%d", f.Width, f.Height)
		case f.Width != clip.Width || f.Height != clip.Height:
			return Clip{}, nil, unreadable("the frame size changes from %dx%d to %dx%d", clip.Width, clip.Height, f.Width, f.Height)
		case f.At < last:
			return Clip{}, nil, unreadable("frame %d has an out-of-order timestamp", clip.Frames)
		case end > maxLength.Seconds():
			return Clip{}, nil, unreadable("the duration exceeds %v", maxLength)
		}
		clip.Frames++
		clip.Duration = seconds(end)
		times = append(times, seconds(f.At-first))
		last = f.At
	}
	if clip.Frames == 0 {
		return Clip{}, nil, unreadable("no frames")
	}
	return clip, times, nil
}

func seconds(s float64) time.Duration { return time.Duration(math.Round(s * float64(time.Second))) }
