package textfile

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/transform"
)

const (
	// Western text may have one odd word, such as a typing error, in this many words that are not ASCII.
	wordsPerOddWord = 40
	maxWordBytes    = 64
	// A text of longText words may also have one term with a misplaced sign, such as mean±SD, any number of times.
	longText = 100

	letter, accented = `[A-Za-zÀ-ÖØ-öø-ž]`, `[À-ÖØ-öø-ž]`
	rareSign         = `[¤¦¨¬¯¶¸ˆ˜ƒ]`
	sign             = `[¡-¨¬¯±³¶¸¹¼-¿÷ƒˆ˜†‡‰‚„”‹›]`
	// closingSigns may follow a word, in Windows-1252: quotes, dashes, an ellipsis, trademarks and a no-break space.
	closingSigns = "\x85\x91\x92\x93\x94\x96\x97\x99\xa0\xab\xae\xbb"
)

var (
	oddSpelling = regexp.MustCompile(strings.Join([]string{
		`[\x{80}-\x{9f}\x{100}-\x{151}\x{193}-\x{2c5}\x{2dd}-\x{1dff}\x{2e80}-\x{fdff}\x{fffd}]`, // another script, or no character
		accented + `{4}`,
		letter + sign + `+` + letter,
		rareSign + letter + `|[^ -~]` + rareSign + `|` + rareSign + `[^ -~]`,
		`^[³¹][a-z]{2}|[a-z]{3}º[a-z]`,                 // Polish and Romanian
		`[a-zß-öø-ÿ]{2}[À-ÖØ-Þ]|[a-z][ŠŒŽŸ]`,           // a capital inside a word
		`[¢-ª¬¯-³µ¶¸-º¼-¾×÷]` + accented + `[^a-zA-Z]`, // a character of two bytes
		`[¢¤¦-ª¬¯-³µ¶¸-º¼-¾×÷]{3}`,
		accented + `[¢-¨¬¯±¶¸¼-¿÷]|[¢-¨¬¯±¶¸¹¼-¾÷]` + accented,
		`[¡¿ªº°²³µ·]` + accented + `{2}|` + accented + `[ªº²³µ¹«»]` + accented + `|[°·ªº][£¥¼-¾]|¥[A-Za-z][^ -~]`,
		`ø[íá]|áø|õl?$`,   // Czech and Hungarian
		`ý.*ý|[aeiouý]þ$`, // Turkish
	}, "|"))
	signedTerm = regexp.MustCompile(`^[A-Za-z]*[¡£¨±³¿”][[:print:]]+¨?$`)
	// alphabets holds the accented letters of Western languages. A word takes all of its own from one.
	alphabets = []string{
		"àâæçéèêëîïôœùûüÿ", "äöüßéè", "áéíóúüñï", "áàâãçéêíóôõúü", "àèéìíòóùú", "àçéèíïòóúüá", "æøåéèêóòô", "äöåé", "äöõüšž", "áéíóúýþæöð",
		"áíóúýæøð", "âêîôûúéëïäöü", "åâêîôûéèç", "ñùêé",
	}
)

// isOdd reports whether no Western language would have a word.
func isOdd(word string) bool {
	parts := strings.FieldsFunc(word, func(r rune) bool { return strings.ContainsRune("–—…", r) })
	return oddSpelling.MatchString(word) || slices.ContainsFunc(parts, mixesAlphabets)
}

func mixesAlphabets(word string) bool {
	letters := strings.Map(func(r rune) rune {
		if r < 'ß' || r > 'ž' || r == '÷' {
			return -1
		}
		return r
	}, strings.ToLower(word))
	return !slices.ContainsFunc(alphabets, func(a string) bool { return strings.Trim(letters, a) == "" })
}

// windows1252 keeps valid UTF-8, and decodes every other byte as Windows-1252. It counts the words that suggest another code page.
type windows1252 struct {
	used       bool
	word       []byte
	decoded    bool // the word has a byte that is not UTF-8
	words, odd int  // of such words
	firstOdd   string
	otherOdd   bool // an odd word differs from the first
	allWords   int
}

// Reset keeps used, which the caller may know from an earlier pass.
func (w *windows1252) Reset() { *w = windows1252{used: w.used} }

func (w *windows1252) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	for read < len(src) {
		if !atEOF && !utf8.FullRune(src[read:]) {
			return written, read, transform.ErrShortSrc
		}
		if len(dst)-written < utf8.UTFMax {
			return written, read, transform.ErrShortDst
		}
		r, size := utf8.DecodeRune(src[read:])
		if r == utf8.RuneError && size == 1 || w.validByChance(src[read:read+size]) {
			r, size = charmap.Windows1252.DecodeByte(src[read]), 1
			w.used, w.decoded = true, true
		}
		if r < '@' || r == '|' || r == '\u00a0' || len(w.word) >= maxWordBytes {
			w.endWord()
		} else {
			w.word = utf8.AppendRune(w.word, r)
		}
		written, read = written+utf8.EncodeRune(dst[written:], r), read+size
	}
	return written, read, nil
}

// validByChance reports whether a UTF-8 sequence is rather the end of a Western word, such as the last two characters of „Fuß“.
// The sequences that start with the excluded bytes are Latin letters and punctuation.
func (w *windows1252) validByChance(sequence []byte) bool {
	if !w.used || sequence[0] < 0xc9 || sequence[0] == 0xe2 {
		return false
	}
	previous, _ := utf8.DecodeLastRune(w.word)
	return previous <= 'ÿ' && !slices.ContainsFunc(sequence[1:], func(b byte) bool { return strings.IndexByte(closingSigns, b) < 0 })
}

func (w *windows1252) endWord() {
	if len(w.word) > 0 {
		w.allWords++
	}
	if w.decoded {
		w.words++
		if word := string(w.word); isOdd(word) {
			w.odd++
			w.firstOdd = cmp.Or(w.firstOdd, word)
			w.otherOdd = w.otherOdd || word != w.firstOdd
		}
	}
	w.word, w.decoded = w.word[:0], false
}

// check returns an error if the text, which has ended, is not Western.
func (w *windows1252) check() error {
	w.endWord()
	oneTerm := w.allWords >= longText && !w.otherOdd && signedTerm.MatchString(w.firstOdd)
	if oneTerm || w.odd*wordsPerOddWord <= w.words {
		return nil
	}
	return fmt.Errorf("the file must be encoded as UTF-8, UTF-16 or Windows-1252, got another code page, which gives %.24q; "+
		"save it as UTF-8, or name its code page with --encoding, such as big5, windows-1250 or windows-1252", w.firstOdd)
}
