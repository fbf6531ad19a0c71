// Ranks the sections of the manual for a query.  worker.js connects it to the search dialog.
//
// Readers type whole questions, or paste an error message with their own topic or host in it.  So a section need not
// have every word of the query.  MiniSearch ranks the sections with BM25: a rare word counts more than a common one,
// and a short section more than a long one.  Words are compared by their stems, so "encryption" finds "encrypted".
import MiniSearch from "./minisearch.js";
import { stemmer } from "./stemmer.js";

const WORDS_MAX = 60; // Of a longer query, such as a stack trace, only the beginning counts.
const WORD_LENGTH_MAX = 100;
const WORD = /[\p{L}\p{N}]+(?:[-_.][\p{L}\p{N}]+)*/gu;
const BETWEEN_PARTS = /[-_.]|(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z]{2})/;
const MARKUP = /<[^>]*>|&#?\w+;/g;

// How much a word counts in each field.  `path` has the titles above a section, and `links` the texts of the links to
// it, such as the questions of the FAQ.
const WEIGHTS = { title: 1, links: 1, path: 0.5, text: 1 };

// These words say nothing about the subject of a question.  In this manual, "Kafka" does not either.
const STOP_WORDS = new Set(
  `a about an and any are as at be by can could did do does for from has have how i if in is it its kafka me my of on or
  should so that the there this to we what when where which why will with you your`.split(/\s+/),
);

// The markup becomes as many spaces, so that each word keeps its position.
const wordsIn = (html) => [...html.replace(MARKUP, (markup) => " ".repeat(markup.length)).matchAll(WORD)];
const tokenize = (html) => wordsIn(html).map(([word]) => word);

// A name such as kafka-node or RecordTooLarge counts as a whole and by its parts.  The whole finds exactly that name,
// and the parts find another client's spelling of the same error or setting.
function partsOf(word) {
  const name = word.slice(0, WORD_LENGTH_MAX);
  const parts = new Set([name, ...name.split(BETWEEN_PARTS)].map((part) => part.toLowerCase()));
  return [...parts].filter((part) => !STOP_WORDS.has(part));
}

const stemsOf = (word) => partsOf(word).map((part) => stemmer(part));

// The index has the whole words too, because a half-typed word such as "authoriza" is longer than its stem.
const termsOf = (word) => [...new Set([...stemsOf(word), ...partsOf(word)])];

// Returns a function from a query to its results, the best first.  The `id` of a result is its place in `sections`.
// A query is HTML, like the sections: the dialog escapes what the reader has typed.
export function ranking(sections) {
  const index = new MiniSearch({
    fields: Object.keys(WEIGHTS),
    tokenize,
    processTerm: termsOf,
  });
  index.addAll(sections.map((section, id) => ({ ...section, id })));
  const isUnknown = (term) => index.search(term, { processTerm: (same) => same }).length === 0;

  return (query) =>
    index.search(query, {
      tokenize: (html) => tokenize(html).slice(0, WORDS_MAX),
      processTerm: stemsOf,
      boost: WEIGHTS,
      // A word that the manual lacks may be half typed, or a fifth of its letters may be typing mistakes.
      prefix: (term) => term.length > 2 && isUnknown(term),
      fuzzy: (term) => (term.length > 4 && isUnknown(term) ? 0.2 : false),
      maxFuzzy: 2,
    });
}

// Returns where the terms of a result stand in this HTML.
export function occurrences(html, terms) {
  return wordsIn(html)
    .filter(([word]) => termsOf(word).some((term) => terms.includes(term)))
    .map((found) => ({ start: found.index, end: found.index + found[0].length }));
}
