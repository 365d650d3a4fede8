package moderation

import (
	"os"
	"reflect"
	"strings"
	"testing"
)

func TestParsePolicy_Example(t *testing.T) {
	src, err := os.ReadFile("testdata/policy.hcl")
	if err != nil {
		t.Fatal(err)
	}
	got, err := ParsePolicy("policy.hcl", src)
	want := File{
		Text: Policy{
			Rules: []Rule{
				{Category: "violence", Terms: []string{"gore", "behead*", "mass shooting"}, Patterns: []string{`\bblood(y|ied)? (corpse|body)\b`}},
				{Category: "sexual", Terms: []string{"porn", "sex"}},
			},
			Allow: []string{"sex pistols"},
		},
		Tenants: map[string]Policy{"acme": {Rules: []Rule{{Category: "brands", Terms: []string{"globex"}}}, Allow: []string{"gore-tex"}}},
		Images:  "images.txt",
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("ParsePolicy = %+v, %v; want the example's rules", got, err)
	}
	list, err := os.ReadFile("testdata/" + got.Images)
	if err != nil {
		t.Fatal(err)
	}
	if known, err := ParseImages(got.Images, list); err != nil || len(known) != 2 {
		t.Errorf("the example's image list = %+v, %v; want 2 entries", known, err)
	}
}

func TestParsePolicy_ErrorsHavePositions(t *testing.T) {
	for src, want := range map[string]string{
		"\ncategory \"violence\" {\n  terms = [\"gore\",\n \"...\"]\n}":     `p:4,2-7: Invalid terms; term "..." has 0 letters`,
		"category \"violence\" {\n  patterns = [\"(\"]\n}":                  "p:2,15-18: Invalid patterns; error parsing regexp",
		"category \"violence\" {\n  terms = \"gore\"\n}":                    "p:2,12-16: Invalid expression; A static list",
		"category \"violence\" {\n  terms = [gore]\n}":                      "p:2,12-16: Variables not allowed",
		"category \"violence\" {\n  terms = [7]\n}":                         "p:2,12-13: String required",
		"category \"Violence!\" {\n  terms = [\"gore\"]\n}":                 "p:1,1-21: Invalid category",
		"category \"violence\" {}":                                          "p:1,1-20: Empty category",
		"category \"violence\" {\n  term = [\"gore\"]\n}":                   "p:2,3-7: Unsupported argument",
		"\ntenant \"acme\" {}\ntenant \"acme\" {}":                          "p:3,1-14: Invalid tenant",
		"tenant \"acme\" {\n  images = \"mine\"\n}":                         "p:2,3-9: Unsupported argument",
		"tenant \"acme\" {\n  category \"brands\" {\n terms = [\"\"]\n}\n}": "p:3,11-13: Invalid terms",
		"images = [\"a\"]":                        "p:1,10-15: String required",
		"images = \"${file}\"":                    "p:1,11-13: Literal value required",
		"allow = [upper(\"a\")]":                  "p:1,15-16: Literal value required",
		"allow = " + strings.Repeat("[", 100_000): "p:1,12-13: Nested too deeply",
		"allow = [\"a":                            "p:1,",
		"category \"a\" {\n patterns = [" + strings.Repeat("\"a\",", 201) + "]\n}": "201 patterns",
		strings.Repeat("#", maxPolicyBytes+1):                                      "p:1,1-1: File too large",
	} {
		if _, err := ParsePolicy("p", []byte(src)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80q: %.500v\nwant %s", src, err, want)
		}
	}
}

func TestParsePolicy_ReportsAllErrors(t *testing.T) {
	_, err := ParsePolicy("p", []byte("images = 1\nallow = [2]\ntenant \"a\" { allow = [3] }\ncategory \"B\" { terms = [4] }"))
	if err == nil || strings.Count(err.Error(), "\n") != 4 {
		t.Errorf("ParsePolicy = %v, want 5 errors", err)
	}
}

// Any policy that parses must also compile.
func FuzzPolicy(f *testing.F) {
	src, err := os.ReadFile("testdata/policy.hcl")
	if err != nil {
		f.Fatal(err)
	}
	for _, seed := range []string{string(src), "allow = [[[[", "images = \"${a}\"", "tenant \"a\" {}\ncategory \"a\" { terms = [null] }", "allow = {a=1}"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, src []byte) {
		got, err := ParsePolicy("p", src)
		if err != nil {
			return
		}
		if _, err := NewReviewer(Config{Text: got.Text, Tenants: got.Tenants}); err != nil {
			t.Error(err)
		}
	})
}

func TestParse_RejectsUTF16WithoutByteOrderMark(t *testing.T) {
	src := []byte("#\x00\n\x00")
	_, policyErr := ParsePolicy("policy.hcl", src)
	_, listErr := ParseImages("list", src)
	for _, err := range []error{policyErr, listErr} {
		if err == nil || !strings.Contains(err.Error(), "not UTF-8") {
			t.Errorf("error = %v, want one that says \"not UTF-8\"", err)
		}
	}
}
