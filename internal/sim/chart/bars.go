package chart

// bars is a horizontal bar chart, in the units of its viewBox. page.html refers to its fields by name.
type bars struct {
	Label         string // alternative text for screen readers
	Width, Height float64
	NameX, NoteX  float64 // where the names end and the notes begin
	Thick         float64
	Rows          []bar
}

// bar is one row: a name, consecutive segments, and a trailing note.
type bar struct {
	Name, Note string
	Strong     bool
	Y, TextY   float64
	Parts      []segment
}

// segment is a piece of a bar, with its CSS class, its visible text and its tooltip.
type segment struct {
	Class       string
	X, W, TextX float64
	Text, Title string
}

const (
	barPitch = 24
	barThick = 16
)

// newBars returns an empty bar chart. names and notes are the widths of the left and right columns.
func newBars(label string, width, names, notes float64) *bars {
	return &bars{Label: label, Width: width, NameX: names - 10, NoteX: width - notes + 8, Thick: barThick, Height: 4}
}

// row adds a bar whose segments are fractions of the full length. If showPercent is set, segments that are wide
// enough show their percentage.
func (b *bars) row(name, note string, strong bool, shares []float64, classes, titles []string, showPercent bool) {
	r := bar{Name: truncateLabel(name, b.NameX), Note: note, Strong: strong, Y: b.Height, TextY: b.Height + barThick - 4}
	from := b.NameX + 10
	length := b.NoteX - 8 - from
	for i, share := range shares {
		w := tenth(share * length)
		if share > 0 && w < 1 && !showPercent {
			w = 1 // keep a small standalone bar visible
		}
		if w <= 0 {
			continue
		}
		p := segment{Class: classes[i], X: tenth(from), W: w, TextX: tenth(from + w/2)}
		if len(titles) > 0 {
			p.Title = titles[i] + ": " + percent(share)
		}
		if showPercent && w >= 40 {
			p.Text = percent(share)
		}
		r.Parts = append(r.Parts, p)
		from += share * length
	}
	b.Rows = append(b.Rows, r)
	b.Height += barPitch
}
