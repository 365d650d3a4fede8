package gang

// UsageKey identifies to whom and to what GPU time is attributed. Model is a name without a version.
type UsageKey struct {
	Tenant string `json:"tenant"`
	Tier   string `json:"tier"`
	Model  string `json:"model"`
	// Submitter and User are the fields of Derived. Releases up to 0.5 stored neither.
	Submitter string `json:"submitter,omitempty"`
	User      string `json:"user,omitempty"`
}
