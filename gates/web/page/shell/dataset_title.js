// The dataset's title in place of the product's name, in the page's header and in the browser's tab.

import { datasetDescription } from "../api/dataset_description.js";

/** Show the title, if the dataset has one. */
export function showDatasetTitle() {
  const { title } = datasetDescription;
  if (!title) return;
  document.title = title;
  Object.assign(document.querySelector("body > header h1"), { textContent: title, title, className: "dataset-title" });
}
