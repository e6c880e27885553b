// Package setting removes or refuses the stray characters in the value of an option. A shell keeps
// the CR of a file from Windows, `docker run --env-file` keeps quotes, and only a shell expands ~.
//
// An error continues a sentence that begins with the option's name. It does not have the value,
// which may be a secret. Programs import the package through package client, so it must not depend
// on other modules.
package setting

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"unicode"
)

// Kind says whether stray characters can be removed from a value.
type Kind int

// The kinds of values. A Name or a Path is also valid with stray characters, so data may be stored
// under it. The cleaned value would silently select other data.
const (
	Plain Kind = iota // stray characters are removed
	Word              // they are removed, and what could separate two values is refused
	Name              // they are refused
	Path              // they are refused, and so is a leading ~
)

const quotes = "\"'`“”„‘’"

// Clean returns the value that text stands for. A value in backquotes is taken as it is.
func (k Kind) Clean(text string) (string, error) {
	value := Trim(text)
	if exact, ok := enclosed(value, "`"); ok {
		return exact, nil
	}
	strict := k == Name || k == Path
	var problem string
	switch {
	case strings.ContainsAny(value, "\r\n"), strict && strings.ContainsAny(text, "\r\n"):
		problem = "has a carriage return (as in a file from Windows) or a line break: remove it"
	case strings.Trim(value, quotes) != value, strict && value != trimSpace(text):
		problem = "begins or ends with a quote that would be part of the value: remove the quotes"
	case strict && value != text:
		problem = "begins or ends with a space or an invisible character: remove it"
	case k == Word && strings.ContainsAny(value, " \t,;"):
		problem = "looks like several values: write a list with commas, or a YAML list with one in each item"
	case k == Path && strings.HasPrefix(value, "~"):
		problem = "begins with ~, which only a shell expands: write the full path"
	default:
		return value, nil
	}
	if _, err := os.Lstat(text); k == Path && err == nil { // so the text is no secret
		return "", fmt.Errorf("%s. %q exists and may have your data: move it to the corrected path", problem, text)
	}
	return "", errors.New(problem + ", or put the value in backquotes if it is meant as written")
}

// Format returns the text that Clean turns into value.
func (k Kind) Format(value string) string {
	if cleaned, err := k.Clean(value); err != nil || cleaned != value {
		return "`" + value + "`"
	}
	return value
}

// List returns the cleaned items of a list with commas. Quotes may enclose the list or its items.
func (k Kind) List(text string) ([]string, error) { return k.Items(strings.Split(Trim(text), ",")) }

// Items cleans the items of a list. It drops empty ones, because templates leave trailing commas.
func (k Kind) Items(items []string) (list []string, _ error) {
	for _, item := range items {
		value, err := k.Clean(item)
		if err != nil {
			return nil, fmt.Errorf("has an item that %w", err)
		}
		if value != "" {
			list = append(list, value)
		}
	}
	return list, nil
}

// Trim is the part of Clean that cannot fail, for a value that its user checks. It removes the
// white space and the pairs of quotes around text.
func Trim(text string) string {
	text = trimSpace(text)
	for _, quote := range []string{`"`, `'`} {
		if inner, ok := enclosed(text, quote); ok && !strings.Contains(inner, quote) { // not "a","b"
			return Trim(inner)
		}
	}
	return text
}

func trimSpace(text string) string {
	return strings.TrimFunc(text, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' })
}

func enclosed(text, quote string) (string, bool) {
	text, opens := strings.CutPrefix(text, quote)
	text, closes := strings.CutSuffix(text, quote)
	return text, opens && closes
}
