package wire

import (
	"cmp"
	"slices"
	"strings"
)

// NoiseSource is an author and a folder whose changes a condensed log hides.
type NoiseSource struct {
	// Author is empty for a client without a name.
	Author string `json:"author,omitempty"`
	// Folder ends in a slash. It is empty for the keys outside of all folders.
	Folder         Text   `json:"folder"`
	FolderEncoding string `json:"folder_encoding,omitempty"`
}

// DescribeNoise names the first authors and folders, as in "by cron, mail in jobs/, mail/". quote
// makes a name safe to print.
func DescribeNoise(sources []NoiseSource, quote func(string) string) string {
	var authors, folders []string
	for _, s := range sources {
		folder, _ := s.Folder.Decode(s.FolderEncoding) // a node sends only valid encodings
		authors = append(authors, quote(cmp.Or(s.Author, "unnamed clients")))
		folders = append(folders, quote(cmp.Or(string(folder), "the top level")))
	}
	return "by " + firstNames(authors) + " in " + firstNames(folders)
}

// firstNames lists a few names, each once.
func firstNames(all []string) string {
	const most = 8
	var names []string
	for _, name := range all {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if len(names) > most {
		return strings.Join(names[:most], ", ") + " and others"
	}
	return strings.Join(names, ", ")
}
