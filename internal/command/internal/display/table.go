package display

import (
	"slices"
	"strings"

	"github.com/ryanuber/columnize"
)

// delimiter separates the cells in the input of columnize. Clean removes it from the cells themselves.
const delimiter = "\x1f"

// ColumnGap separates the columns of a Table.
const ColumnGap = "  "

// Table aligns rows in columns. The first row holds the titles. Columns that are empty in all other rows are omitted.
func Table(rows [][]string) string {
	kept := make([][]string, len(rows))
	for column := range rows[0] {
		if !slices.ContainsFunc(rows[1:], func(row []string) bool { return row[column] != "" }) {
			continue
		}
		for i, row := range rows {
			kept[i] = append(kept[i], row[column])
		}
	}
	return columns(kept, ColumnGap)
}

// KeyValues aligns pairs as "Key = value". Pairs with an empty value are omitted.
func KeyValues(pairs [][2]string) string {
	var rows [][]string
	for _, p := range pairs {
		if p[1] != "" {
			rows = append(rows, []string{p[0], p[1]})
		}
	}
	return columns(rows, " = ")
}

func columns(rows [][]string, glue string) string {
	lines := make([]string, len(rows))
	for i, row := range rows {
		cells := make([]string, len(row))
		for j, cell := range row {
			cells[j] = Clean(cell)
		}
		lines[i] = strings.Join(cells, delimiter)
	}
	text := columnize.Format(lines, &columnize.Config{Delim: delimiter, Glue: glue, NoTrim: true})
	out := strings.Split(text, "\n")
	for i := range out {
		out[i] = strings.TrimRight(out[i], " ")
	}
	return strings.Join(out, "\n")
}
