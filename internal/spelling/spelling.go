// Package spelling measures how similar two words are.
package spelling

// Nearest returns the first of the known words that differ least from word, or "" if all have more
// than most differences.
func Nearest(word string, known []string, most int) (best string) {
	for _, k := range known {
		if len(word) > len(k)+most { // the comparison costs the product of the lengths
			continue
		}
		if d := Distance(word, k); d <= most {
			best, most = k, d-1
		}
	}
	return best
}

// Distance is the number of letters to insert, delete, replace or swap to turn a into b.
func Distance(a, b string) int {
	rows := make([][]int, len(a)+1)
	for i := range rows {
		rows[i] = make([]int, len(b)+1)
		rows[i][0] = i
	}
	for j := range rows[0] {
		rows[0][j] = j
	}
	for i := 1; i <= len(a); i++ {
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			rows[i][j] = min(rows[i-1][j]+1, rows[i][j-1]+1, rows[i-1][j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				rows[i][j] = min(rows[i][j], rows[i-2][j-2]+1)
			}
		}
	}
	return rows[len(a)][len(b)]
}
