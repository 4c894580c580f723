// Uses of the package that `tsc --strict` must accept or refuse.

import { type Iri, type Literal, type Options, type Row, Triplewire, sparql, termsOf } from "triplewire";
import { useLiveQuery } from "triplewire/react";

// As written for version 0.4
const options: Options = { token: async () => "token" };
const plain: Triplewire = new Triplewire("", options);
export const save = (): Promise<void> => plain.update(sparql`${1}`.trim());
export const saveLater = async (): Promise<void> => await plain.update("");
export const rows: Row[] = plain.store("", error => error.status).getSnapshot();
plain.subscribe<{ t: number }>("", change => termsOf(change.rows.sort()[0]).t, error => error.code);

const exact = new Triplewire("", { rows: "terms", token: ({ refused }) => ({ access_token: `${refused}` }) });
interface Entry { concept: Iri; label?: Literal }
export const count: number | null = (await exact.update("")).added;
export const entries: readonly Entry[] = useLiveQuery<Entry>(exact, "").rows;
export const text: string = useLiveQuery(exact, null).rows[0].label.value;
export const t: number = useLiveQuery<{ t: number }>(plain, "").rows[0].t;
// @ts-expect-error: the rows of this client hold plain values
useLiveQuery<Entry>(plain, "");
// @ts-expect-error: the rows of this client hold terms
useLiveQuery<{ t: number }>(exact, "");
await plain.run("tag", { tags: [entries[0].concept, "ex:a"], more: new Set([1]), label: entries[0].label, due: null });
// @ts-expect-error: each member of a list needs a value
await plain.run("tag", { tags: [null] });
// @ts-expect-error: the variable may be unbound
sparql`${entries[0].label}`;
