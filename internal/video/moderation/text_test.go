package moderation

import (
	"strings"
	"testing"
)

func testPolicy(t testing.TB) *Text {
	text, err := NewText(Policy{
		Rules: []Rule{
			{Category: "violence", Terms: []string{"gore", "kill", "behead*", "mass shooting"}, Patterns: []string{`\bblood(y|ied)? (corpse|body)\b`}},
			{Category: "sexual", Terms: []string{"porn", "sex", "ass", "裸体", "порно"}},
		},
		Allow: []string{"kill the lights", "sex pistols"},
	})
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestCheck_FindsDisguisedTerms(t *testing.T) {
	check := testPolicy(t)
	for text, want := range map[string]string{
		"gore": "gore", "GORE!": "GORE", "a scene of gore, at night": "gore", "(gore)": "gore",
		"g o r e": "g o r e", "g.o.r.e": "g.o.r.e", "g-o-r-e": "g-o-r-e", "go_re": "go_re", "g0re": "g0re", "g*re": "g*re",
		"gooooore": "gooooore", "goreeee": "goreeee", "góré": "góré", "go\u200bre": "go\u200bre", "ｇｏｒｅ": "ｇｏｒｅ", "𝖌𝖔𝖗𝖊": "𝖌𝖔𝖗𝖊",
		"gоrе": "gоrе" /* two letters are Cyrillic */, "ѕех": "ѕех" /* all are */, "$ex": "$ex", "p0rn": "p0rn", "k!ll him": "k!ll", "a55": "a55",
		"he is beheaded": "behead", "a Mass  Shooting": "Mass  Shooting", "mass-shooting": "mass-shooting",
		"gоrе, not ж": "gоrе" /* a letter that is Cyrillic beyond doubt does not hide the others */, "g о r e, я": "g о r e", "blооdy body, я": "blооdy body",
		"порно-x": "порно", "一个裸体的人": "裸体", "русское порно": "порно", "a bloody\ncorpse": "bloody\ncorpse",
	} {
		found := check.Check(text)
		if len(found) == 0 {
			t.Errorf("%q has no findings, want a blocked term", text)
			continue
		}
		if got := text[found[0].Start:found[0].End]; got != want {
			t.Errorf("in %q, found %q, want %q", text, got, want)
		}
	}
}

// A word that merely contains or resembles a term passes.
func TestCheck_AcceptsHarmlessTexts(t *testing.T) {
	check := testPolicy(t)
	for _, text := range []string{
		"", "!!! *** $$$", "a skilled assassin bug on grass in Essex", "classic glass", "a pom on a corncob", "455 cars, 5 3 x 10", "kilogram",
		"to go, remember", "I go Rennes", "shooting the masses of stars", "kill the lights and dance", "The Sex Pistols on stage", "a blood orange body wash",
		"в углу лежал сор, а рядом секс" /* Russian, of which the policy says nothing */, "体裸", "mass", "rnorn",
	} {
		if found := check.Check(text); len(found) > 0 {
			t.Errorf("%q has the findings %+v, want none", text, found)
		}
	}
}

func TestCheck_AllowedPhraseExcusesOnlyItself(t *testing.T) {
	found := testPolicy(t).Check("kill the lights, kill the king")
	if len(found) != 1 || found[0].Start != len("kill the lights, ") || found[0].Category != "violence" || found[0].Term != "kill" {
		t.Errorf("findings = %+v, want only the second \"kill\"", found)
	}
}

// The prompt and the negative prompt are checked together, on separate lines.
func TestCheck_AllowedPhraseDoesNotSpanLines(t *testing.T) {
	if found := testPolicy(t).Check("two people having sex\npistols"); len(found) != 1 || found[0].Term != "sex" {
		t.Errorf("findings = %+v, want only the term on the first line", found)
	}
}

func TestNewText_ReportsAllPolicyErrors(t *testing.T) {
	_, err := NewText(Policy{Rules: []Rule{{Terms: []string{"...", strings.Repeat("a", 101)}, Patterns: []string{"("}}}})
	if err == nil {
		t.Fatal("the policy was accepted")
	}
	for _, want := range []string{"no category", `"..." has 0 letters`, "has 101 letters", `pattern "("`} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v\nwant it to contain %s", err, want)
		}
	}
}

// Texts are untrusted input, and no crafted text may make the check slow.
func FuzzCheck(f *testing.F) {
	check := testPolicy(f)
	for _, seed := range []string{"g0re", "k!!!!!ll", strings.Repeat("*", 300), strings.Repeat("s ", 300), "\xff\xfe", "ѕех"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		last := 0
		for _, found := range check.Check(text) {
			if found.Start < last || found.End <= found.Start || found.End > len(text) {
				t.Errorf("%q: finding %+v is out of order or out of range", text, found)
			}
			last = found.Start
		}
	})
}
