package sites

import (
	"io"
	"net/http"
	"strconv"
	"time"
)

const (
	filmPath              = "/films/"
	filmChunks, chunkSize = 128, 32 << 10 // twice what a node reads ahead
)

func sendFilm(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "video/mp4")
	w.Header().Set("Content-Length", strconv.Itoa(filmChunks*chunkSize))
	chunk := make([]byte, chunkSize)
	for range filmChunks {
		if _, err := w.Write(chunk); err != nil {
			return
		}
	}
}

// playback is how a viewer reads a film. The zero value reads any response at once.
type playback struct{ perChunk, pause time.Duration }

func drawPlayback(r random) playback {
	bytesPerSecond := r.logUniform(100e3, 300e3)
	return playback{perChunk: seconds(chunkSize / bytesPerSecond), pause: oneOf(r, 0, 0, 14*time.Second)}
}

func (p playback) duration() time.Duration { return p.pause + filmChunks*p.perChunk }

func (p playback) read(body io.Reader) error {
	if p.perChunk > 0 {
		time.Sleep(p.pause)
		chunk := make([]byte, chunkSize)
		for range filmChunks {
			if _, err := io.ReadFull(body, chunk); err != nil {
				return err
			}
			time.Sleep(p.perChunk)
		}
	}
	_, err := io.Copy(io.Discard, body)
	return err
}
