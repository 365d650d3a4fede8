package gang

// Notice tells a gang's submitter that its runner did not use a part of the request.
type Notice struct {
	Code NoticeCode `json:"code"`
	// Message comes from the runner, and is shown to the client of a video.
	Message string `json:"message"`
}

// NoticeCode is the kind of a notice. It equals the class of the runner's warning that caused the notice.
type NoticeCode string

const (
	// NoticePromptTruncated means that the model read only the start of a text.
	NoticePromptTruncated NoticeCode = "prompt_truncated"
	// NoticeInputIgnored means that a param or an image had no effect.
	NoticeInputIgnored NoticeCode = "input_ignored"
)

// Limits on the notices in a record.
const (
	MaxNotices     = 8
	MaxNoticeBytes = 256
)

// IsValid reports whether c is one of the codes above.
func (c NoticeCode) IsValid() bool {
	return c == NoticePromptTruncated || c == NoticeInputIgnored
}
