package chart

// bars is a horizontal bar chart, in the units of its viewBox. page.html refers to its fields by name.
type bars struct {
	Label         string // Label is the alternative text for screen readers.
	Width, Height float64
	NameX, NoteX  float64 // The names end at NameX, and the notes begin at NoteX.
	// Thick is the height of each bar.
	Thick float64
	Rows  []bar
}

// bar is one row: a name, consecutive segments, and a trailing note.
type bar struct {
	Name, Note string
	// Strong emphasizes the row.
	Strong   bool
	Y, TextY float64
	Parts    []segment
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
func newBars(label string, width, namesWidth, notesWidth float64) *bars {
	return &bars{Label: label, Width: width, NameX: namesWidth - 10, NoteX: width - notesWidth + 8, Thick: barThick, Height: 4}
}

// addRow adds a bar with one segment for each of shares, which are fractions of the full length. classes and titles
// hold the segments' CSS classes and tooltips; titles may be nil. If showPercent is set, segments that are wide
// enough show their percentage.
func (b *bars) addRow(name, note string, strong bool, shares []float64, classes, titles []string, showPercent bool) {
	r := bar{Name: truncateLabel(name, b.NameX), Note: note, Strong: strong, Y: b.Height, TextY: b.Height + barThick - 4}
	from := b.NameX + 10
	length := b.NoteX - 8 - from
	for i, share := range shares {
		width := roundToTenth(share * length)
		if share > 0 && width < 1 && !showPercent {
			width = 1 // keep a small standalone bar visible
		}
		if width <= 0 {
			continue
		}
		part := segment{Class: classes[i], X: roundToTenth(from), W: width, TextX: roundToTenth(from + width/2)}
		if len(titles) > 0 {
			part.Title = titles[i] + ": " + formatPercent(share)
		}
		if showPercent && width >= 40 {
			part.Text = formatPercent(share)
		}
		r.Parts = append(r.Parts, part)
		from += share * length
	}
	b.Rows = append(b.Rows, r)
	b.Height += barPitch
}
