// build.py appends this to the theme's search worker, which has no setting for queries.
// The theme makes a prefix of each word, and lunr neither drops nor stems a prefix. So the "a" of "register a service" would find
// "access" and "auto-join", and "keys" would miss "key".
{
  const searchAsTyped = lunr.Index.prototype.search;

  lunr.Index.prototype.search = function (query) {
    const search = searchAsTyped.bind(this);
    const terms = query.toLowerCase().split(/\s+/);
    const words = terms.map((term) => term.replace(/\*$/, "")).filter((word) => word && lunr.stopWordFilter(word));
    if (words.length === 0) return search(query);

    // A word that no page has may be unfinished.
    const results = search(words.map((word) => search(word).length > 0 ? word : `${word}*`).join(" "));

    for (const result of results) {
      const found = result.matchData.metadata;
      // A section with all words goes before one with a single word in its heading.
      result.score *= Math.min(words.length, Object.keys(found).length) ** 2;
      // The theme counts the top of a page 2.5 times. Keep that only if its title has a word of the query.
      if (!result.ref.includes("#") && !Object.values(found).some((fields) => fields.title)) result.score /= 2.5;
      // The theme would show a word as "Missing" if only its stem is here.
      for (const word of words) {
        if (this.pipeline.runString(word)[0] in found) found[word] ??= {};
      }
    }
    return results;
  };
}
