/**
 * What the name of a metric suggests. This only chooses what a page shows first: the page always
 * names the metric and the direction, and you can change both.
 */

const LOWER =
  "loss error err mse rmse mae mape smape msle rmsle logloss mlogloss perplexity ppl wer cer nll" +
  " brier deviance crps ece eer fid fpr fnr aic bic bouldin"
const HIGHER = "auc accuracy acc f1 r2 score precision recall map bleu rouge iou reward ndcg"
const HELD_OUT = "val valid validation eval test dev cv oof"
const BOOKKEEPING =
  "system epoch epochs step steps runtime time second seconds flos lr rate std rank"

function hasWord(name: string, words: string): boolean {
  const own = name.toLowerCase().split(/[^a-z0-9]+/)
  return words.split(" ").some((word) => own.includes(word))
}

/** scikit-learn negates errors, as in `neg_log_loss`, so that higher is better. */
export const isLowerBetter = (name: string): boolean =>
  !hasWord(name, "neg") && (hasWord(name, LOWER) || hasWord(name, "runtime time latency seconds"))

/** 0 for bookkeeping such as `epoch`, and highest for a score on held-out data. */
export function interest(name: string): number {
  if (hasWord(name, BOOKKEEPING)) return 0
  let points = 1
  if (hasWord(name, HELD_OUT)) points += 4
  if (hasWord(name, `${LOWER} ${HIGHER}`)) points += 2
  if (!hasWord(name, "train training loss")) points += 1
  return points
}

/** True for what only counts progress or time, so that its chart can wait until you ask for it. */
export const isClock = (name: string): boolean =>
  /((^|\/)(epoch|step|global_step)|_(runtime|flos|(samples|steps)_per_second))$/.test(name)

/** Sorts names, given how many runs have each. One that few runs have can't rank them. */
export function byInterest(counts: Map<string, number>): string[] {
  const most = [...counts.values()].reduce((a, b) => Math.max(a, b), 0)
  const weighed = [...counts].map(([name, count]) => ({
    name,
    weight: interest(name) * (count >= most / 2 ? 1 : 0.1),
  }))
  // The list of experiments and an experiment's page get the names in different orders.
  weighed.sort((a, b) => b.weight - a.weight || (a.name < b.name ? -1 : 1))
  return weighed.map(({ name }) => name)
}

/** The metrics whose charts come first, even among hundreds. `names` are sorted by interest. */
export const leadingNames = (names: string[], score = names[0]): string[] =>
  score === undefined
    ? []
    : [score, ...names.filter((name) => name !== score && interest(name) > 0).slice(0, 7)]
