package wire

import (
	"cmp"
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

// DescribeNoise names the first sources, as in "by cron in jobs/, mail/ and by web in cache/".
// quote makes a name safe to print.
func DescribeNoise(sources []NoiseSource, quote func(string) string) string {
	const most = 8
	var authors []string
	folders := map[string][]string{}
	for _, s := range sources[:min(len(sources), most)] {
		if folders[s.Author] == nil {
			authors = append(authors, s.Author)
		}
		folder, _ := s.Folder.Decode(s.FolderEncoding) // a node sends only valid encodings
		folders[s.Author] = append(folders[s.Author], quote(cmp.Or(string(folder), "the top level")))
	}
	var parts []string
	for _, author := range authors {
		parts = append(parts, "by "+quote(cmp.Or(author, "unnamed clients"))+" in "+strings.Join(folders[author], ", "))
	}
	if len(sources) > most {
		parts = append(parts, "others")
	}
	last := len(parts) - 1
	if last < 1 {
		return strings.Join(parts, "")
	}
	return strings.Join(parts[:last], ", ") + " and " + parts[last]
}
