package gang

// Description is the part of a specification that tells a gang from others of the same name. The rows of a list have
// it instead of the specification. It shares its memory with the specification, and must not be modified.
type Description struct {
	Command string
	Args    []string
	Labels  map[string]string
	Source  *Source
}

// Description returns the gang's description, which shows no secret. It is the zero value if s is nil.
func (s *Spec) Description() Description {
	if s == nil {
		return Description{}
	}
	d := Description{Labels: s.Labels, Source: s.Source}
	if o := s.WithoutSecrets().Overrides; o != nil {
		d.Command = o.Command
		d.Args = o.Args
	}
	return d
}
