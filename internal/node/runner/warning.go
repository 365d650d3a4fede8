package runner

// Warning reports a problem that does not end the run, such as a wrong result that the program
// is not configured to act on.
type Warning struct {
	Attempt
	Class   string `json:"class"` // has the same meaning as Error.Class
	Message string `json:"message"`
	// Rank is the global rank that is suspected, if it is not the one that reports.
	Rank *int `json:"rank,omitempty"`
}

func (Warning) Type() string { return "warning" }

func (w Warning) validate() error {
	if err := w.Attempt.validate(); err != nil {
		return err
	}
	return Failure{Attempt: w.Attempt, Error: Error{Class: w.Class, Rank: w.Rank}}.validate()
}
