// Merges two versions of a notebook that come from the same base, by cell ID. It only computes.
// `sources.py` has matched the cells and merged their lines.
(() => {
  // The marks of a conflict, as in `tasks/notebook/conflicts.py`.
  const [TAG, PAIR, PLACE] = ['conflict', 'grampus_conflict', 'grampus_unclear_place'];

  const text = (value) => (Array.isArray(value) ? value.join('') : value);

  const same = (a, b) => {
    if (a === b) return true;
    if (!a || !b || typeof a !== 'object' || typeof b !== 'object') return false;
    const keys = new Set([...Object.keys(a), ...Object.keys(b)]);
    return Array.isArray(a) === Array.isArray(b) && [...keys].every((key) => same(a[key], b[key]));
  };

  const byId = (cells) => new Map(cells.map((cell) => [cell.id, cell]));
  const inputOf = (cell) => [cell.cell_type, text(cell.source), cell.attachments ?? {}];
  const resultOf = (cell) => [cell.execution_count ?? null, cell.outputs ?? []];
  const sameInput = (a, b) => Boolean(a && b) && same(inputOf(a), inputOf(b));
  const sameResult = (a, b) => Boolean(a && b) && same(resultOf(a), resultOf(b));

  // If both have changed a field, ours wins.
  const mergeFields = (base = {}, ours = {}, theirs = {}) => {
    const keys = [...new Set([...Object.keys(ours), ...Object.keys(theirs)])];
    const fields = keys.map((key) => [key, same(base[key], ours[key]) ? theirs[key] : ours[key]]);
    return Object.fromEntries(fields.filter(([, value]) => value !== undefined));
  };

  const mergeCell = (base, ours, theirs) => {
    const input = sameInput(base, ours) && !sameInput(ours, theirs) ? theirs : ours;
    // If both have run the cell, the result stays with the code that it came from.
    let result = input;
    if (ours.cell_type === theirs.cell_type) {
      if (sameResult(base, theirs)) result = ours;
      else if (sameResult(base, ours)) result = theirs;
    }
    const cell = { ...input, metadata: mergeFields(base?.metadata, ours.metadata, theirs.metadata) };
    if (cell.cell_type !== 'code') return cell;
    // Scripts in an output only run if that very output is trusted.
    cell.metadata.trusted = Boolean(result.metadata?.trusted);
    return { ...cell, execution_count: result.execution_count, outputs: result.outputs };
  };

  // Returns the IDs of `first`, with the moves of `second`. Two cells change their order if either side has
  // changed it. If the moves contradict each other, `first` wins, and `disputed` is one of those cells.
  const mergeMoves = (base, first, second) => {
    const places = [base, first, second].map((side) => new Map([...side.keys()].map((id, at) => [id, at])));
    const precedes = (a, b) => {
      const [inBase, inFirst, inSecond] = places.map((place) => place.get(a) < place.get(b));
      return inFirst === inBase ? inSecond : inFirst;
    };
    // A cell that isn't in all three versions stays behind the cell before it.
    const groups = [[]];
    for (const id of first.keys()) {
      if (base.has(id) && second.has(id)) groups.push([]);
      groups.at(-1).push(id);
    }
    const [leading, ...movable] = groups;
    const ranks = new Map(movable.map(([id]) => [id, movable.filter(([other]) => precedes(other, id)).length]));
    // The pairs fit one order exactly if no two cells have the same rank.
    const byRank = new Map([...ranks].map(([id, rank]) => [rank, id]));
    const disputed = [...ranks.keys()].find((id) => byRank.get(ranks.get(id)) !== id);
    if (disputed === undefined) movable.sort(([a], [b]) => ranks.get(a) - ranks.get(b));
    return { order: [leading, ...movable].flat(), disputed };
  };

  // Returns all IDs. A new cell follows the cell that it follows on its own side.
  const mergeOrder = (base, ours, theirs) => {
    const shared = (a, b) => [...a.keys()].filter((id) => b.has(id));
    const hasMoved = (side) => !same(shared(base, side), shared(side, base));
    const [first, second] = hasMoved(ours) ? [ours, theirs] : [theirs, ours];
    const { order, disputed } = hasMoved(second) ? mergeMoves(base, first, second) : { order: [...first.keys()] };
    let next = 0;
    for (const id of second.keys()) {
      if (!first.has(id)) {
        while (next < order.length && !second.has(order[next]) && !base.has(order[next])) next += 1;
        order.splice(next, 0, id);
      }
      next = order.indexOf(id) + 1;
    }
    return { order, disputed };
  };

  const withMetadata = (cell, fields) => ({ ...cell, metadata: { ...cell.metadata, ...fields } });
  const tagged = (cell) => withMetadata(cell, { tags: [...new Set([...(cell.metadata?.tags ?? []), TAG])] });

  // Gives the cell with this ID a conflict about its place, unless it has a conflict already.
  const withUnclearPlace = ({ cells, conflicts }, id) => {
    const isMeant = (cell) => cell.id === id && !cell.metadata?.[PAIR] && !cell.metadata?.tags?.includes(TAG);
    const mark = (cell) => (isMeant(cell) ? withMetadata(tagged(cell), { [PLACE]: true }) : cell);
    return { cells: cells.map(mark), conflicts: conflicts + cells.filter(isMeant).length };
  };

  // Returns the cells, and how many have a conflict. Their version of such a cell follows ours, with an ID
  // from `newId`. `sources` has the merged text of cells that both have edited.
  const mergeCells = (baseCells, ourCells, theirCells, newId, sources = new Map()) => {
    const sides = [baseCells, ourCells, theirCells].map(byId);
    const cells = [];
    let conflicts = 0;
    const { order, disputed } = mergeOrder(...sides);
    for (const id of order) {
      let [base, ours, theirs] = sides.map((side) => side.get(id));
      if (sources.has(id) && ours.cell_type === theirs.cell_type) {
        [base, ours, theirs] = [base, ours, theirs].map((cell) => ({ ...cell, source: sources.get(id) }));
      }
      if (!ours || !theirs) {
        if (!base) {
          cells.push(ours ?? theirs);
        } else if (!sameInput(base, ours ?? theirs)) {
          // Whoever deleted the cell may have moved its code to another one, so it could run twice.
          const cell = tagged(ours ?? theirs);
          delete cell.metadata[PAIR];
          cells.push(cell);
          conflicts += 1;
        }
      } else if (sameInput(ours, theirs) || sameInput(base, ours) || sameInput(base, theirs)) {
        cells.push(mergeCell(base, ours, theirs));
      } else {
        const other = { ...tagged(theirs), id: newId() };
        const pair = { [PAIR]: ours.metadata?.[PAIR] ?? theirs.metadata?.[PAIR] ?? other.id };
        cells.push(withMetadata(ours, pair), withMetadata(other, pair));
        conflicts += 1;
      }
    }
    return withUnclearPlace({ cells, conflicts }, disputed);
  };

  // Like `mergeCells`, for a `Merged` of `sources.py`. If its alternative gives other code, that is a conflict.
  const mergeMatched = (base, ours, theirs, newId, matching) => {
    const merge = ({ ids, sources }) => {
      const renamed = theirs.map((cell, at) => ({ ...cell, id: ids[at] }));
      return mergeCells(base, ours, renamed, newId, new Map(Object.entries(sources)));
    };
    const merged = merge(matching);
    if (!matching.alternative) return merged;
    const hasCode = (cell) => cell.cell_type === 'code' && text(cell.source).trim();
    const [code, other] = [merged, merge(matching.alternative)].map(({ cells }) => cells.filter(hasCode));
    if (same(code.map(inputOf), other.map(inputOf))) return merged;
    const differing = code.find((cell, at) => !sameInput(cell, other[at])) ?? merged.cells.at(-1);
    return withUnclearPlace(merged, differing?.id);
  };

  globalThis.grampusMerge = { PAIR, PLACE, TAG, byId, mergeCells, mergeFields, mergeMatched, same, sameInput, sameResult, text };
})();
