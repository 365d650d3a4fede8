package gang

// Notice tells a gang's submitter that its runner did not use a part of the request, or that its members
// did not work together.
type Notice struct {
	Code NoticeCode `json:"code"`
	// Message of a runner's notice is shown to the client of a video.
	Message string `json:"message"`
}

// NoticeCode is the kind of a notice. For a runner's notice, it equals the class of the runner's warning.
type NoticeCode string

const (
	// NoticePromptTruncated means that the model read only the start of a text.
	NoticePromptTruncated NoticeCode = "prompt_truncated"
	// NoticeInputIgnored means that a param or an image had no effect.
	NoticeInputIgnored NoticeCode = "input_ignored"
	// NoticeSeparateCopies means that members never connected to each other, and wrote different files under one name.
	NoticeSeparateCopies NoticeCode = "separate_copies"
)

// Limits on the notices in a record.
const (
	MaxNotices     = 8
	MaxNoticeBytes = 256
)

// IsValid reports whether c is a code that a runner may report.
func (c NoticeCode) IsValid() bool {
	return c == NoticePromptTruncated || c == NoticeInputIgnored
}
